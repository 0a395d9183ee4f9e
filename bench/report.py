"""Turns {suite: Results} into the generated parts of docs/benchmarks.md, and its two plots.

In the document, the text between `<!-- NAME -->` and `<!-- end -->` is replaced. NAME is a suite,
`origin` or `before`.
"""
import pathlib
import re
import statistics
import textwrap

import plot
from results import COSTS, FAILED
from suites import BEFORE, DELAY, SUITES, system_of

TREE = pathlib.Path(__file__).resolve().parents[1]
RESULTS = TREE / "bench/results"
DOCUMENT, PLOT = TREE / "docs/benchmarks.md", TREE / "docs/benchmarks.svg"
SCALING_PLOT = TREE / "docs/scaling.svg"
SIZING = TREE / "docs/guide/sizing.md"  # has the suite `size`, which may be of another commit
GENERATED = re.compile(r"<!-- (\w+) -->\n.*?<!-- end -->", re.DOTALL)
# These are compared with the peer that has their kind of store.
RIVALS = {"cephfs": "pool", "ceph-fuse": "pool", "librados": "pool", "nfs": "served"}
CEPH_FUSE_NOTE = ("Most users of CephFS run the kernel's client, which differs from ceph-fuse and "
                  "is often far faster. The suite `kernel` measures that one.")
SIZE_NAMES = {"full": "at full size", "quick": "with `--quick`",
              "smoke": "with `--smoke`, whose figures mean nothing"}
CHARTS = {  # For each suite that is plotted: a column's heading, and its metrics.
    "programs": ("Beside a local ext4", (
        "git clone", "git status", "make, nothing to do", "SQLite lookups, WAL",
        "pgbench, TPC-B")),
    "kernel": ("Beside the kernel's clients (emulated, {:g} ms round trips)", (
        "git clone", "dataset, first epoch", "SQLite commits, WAL", "append 4 KiB, fsync",
        "close → open")),
}
# The panels of SCALING_PLOT: a title, a metric of the suite `simulated`, and that of its limit.
# Each mount has a CPU of its own, so the limit of a time is what one mount takes alone.
PANELS = (
    ("Figure 5: the Andrew benchmark", "Andrew benchmark", None),
    ("Figure 5, without compiling", "the same without compiling", None),
    ("Figure 6: cold reads", "read, cold", "the hardware's limit for reads"),
    ("Figure 7: writes of own files", "write own files", "the hardware's limit for writes"),
)


def number(value, digits=3):
    rounded = float(f"{value:.{digits}g}")
    return f"{rounded:,.0f}" if rounded >= 100 else f"{rounded:g}"


def cell(figure):
    if not figure:
        return "-"
    return "wrong" if figure.wrong else number(figure.value)


def requests_cell(figure):
    return number(figure.requests) if figure and figure.requests is not None else "-"


def ratio(ours, theirs):
    """None unless both figures exist and are right."""
    if ours and theirs and not ours.wrong and not theirs.wrong:
        return ours.speed_beside(theirs)
    return None


def title(peer, found):
    return (system_of(peer).title + (f", +{found.origin.delay_ms:g} ms" if DELAY in peer else "")
            + (", before" if BEFORE in peer else ""))


def peers_in_order(suite, found):
    """The suite's own come first, and each build before follows its peer."""
    measured = found.distinct("peer")
    names = dict.fromkeys((*SUITES[suite].peers, *(peer.removesuffix(BEFORE) for peer in measured)))
    return [peer for name in names for peer in (name, name + BEFORE) if peer in measured]


def markdown(columns, text_columns):
    head, *rows = zip(*columns)
    rule = ["---"] * text_columns + ["---:"] * (len(head) - text_columns)
    return "\n".join(f"|{'|'.join(row)}|" for row in (head, rule, *rows))


def table(suite, found, with_before=False):
    """A column for each peer and number of mounts. Its requests follow, unless it only adds a
    delay to another peer. A rival's column is followed by one of ratios."""
    metrics, units = found.distinct("metric"), {one.metric: one.unit for one in found.figures}
    peers = [peer for peer in peers_in_order(suite, found) if with_before or BEFORE not in peer]
    columns = [[" ", *metrics], ["unit", *map(units.get, metrics)]]
    for peer in peers:
        ours = peer.removesuffix(BEFORE) if BEFORE in peer else RIVALS.get(peer)
        for mounts, stored in sorted({(one.mounts, one.files) for one in found.figures
                                      if one.unit != FAILED}):
            heading = [title(peer, found)] if len(peers) > 1 or not (mounts or stored) else []
            heading += [f"{stored:,} files"] if stored else []
            heading += [f"{mounts:,} mount{'s' * (mounts > 1)}"] if mounts else []
            figures = [found.median(peer, metric, mounts, stored) for metric in metrics]
            columns.append([", ".join(heading), *map(cell, figures)])
            if DELAY not in peer and any(one and one.requests is not None for one in figures):
                columns.append(["requests", *map(requests_cell, figures)])
            if ours in peers:
                ratios = map(ratio, (found.median(ours, name, mounts, stored) for name in metrics),
                             figures)
                columns.append(["ratio", *(f"{number(x, 2)} ×" if x else "-" for x in ratios)])
    notes = [f"Failed on {title(one.peer, found)}: {one.metric}." for one in found.failures()]
    if SUITES[suite].is_in_vm:
        notes.append(f"Each round trip is delayed by {found.origin.delay_ms:g} ms.")
    if any(peer.startswith("ceph-fuse") for peer in peers):
        notes.append(CEPH_FUSE_NOTE)
    return f"{markdown(columns, 2)}\n\n{textwrap.fill(' '.join(notes), 100)}".strip()


def beside_before(everything):
    """A row for each suite that was measured with --before."""
    rows = [("suite", "its lowest ratio is for", "lowest", "median", "highest")]
    for suite, found in everything.items():
        ratios = {}
        for one in found.figures:
            if speed := ratio(*(found.median(one.peer + build, one.metric, one.mounts, one.files)
                                for build in ("", BEFORE))):
                ratios[one.metric, title(one.peer, found), one.mounts] = speed
        if ratios:
            metric, peer, _ = min(ratios, key=ratios.get)
            rows.append((suite, f"{metric} ({peer})", *(
                f"{pick(ratios.values()):.2f} ×" for pick in (min, statistics.median, max))))
    return markdown(zip(*rows), 2) if rows[1:] else "These results have no such comparison."


def origins(everything):
    """A sentence for each way in which suites were measured."""
    suites = {}
    for suite, (origin, _) in everything.items():
        rounds = "one round" if origin.rounds == 1 else f"medians of {origin.rounds} rounds"
        suites.setdefault(f"Commit {origin.commit} on {origin.machine}: {rounds} "
                          f"{SIZE_NAMES[origin.size]}", []).append(suite)
    return [f"{text} ({', '.join(names)})." if len(suites) > 1 else f"{text}."
            for text, names in suites.items()]


def commits(everything):
    return {found.origin.commit for suite, found in everything.items() if suite != "size"}


def problems(suite, found):
    """What has failed, and what Plumeria got wrong."""
    wrong = [one for one in found.figures if one.wrong and system_of(one.peer).is_plumeria]
    return [f"{suite}, {one.peer}: {one.metric}" for one in found.failures() + wrong]


def chart(suite, found, metric):
    bars, unit = [], ""
    for peer in SUITES[suite].peers:
        if figure := found.median(peer, metric):
            is_ours, unit = system_of(peer).is_plumeria, figure.unit
            bars.append(plot.Bar("Plumeria, " * is_ours + title(peer, found), is_ours,
                                 0 if figure.wrong else figure.value,
                                 "stale" if figure.wrong else cell(figure)))
    return (f"{metric.replace(' → ', ' on one client, then on another: ')} "
            f"({unit}, {'less' if unit in COSTS else 'more'} is better)"), bars


def image(everything):
    plotted = {suite: everything[suite] for suite in CHARTS if suite in everything}
    columns = []
    for suite, found in plotted.items():
        heading, metrics = CHARTS[suite]
        columns.append((heading.format(found.origin.delay_ms), [
            chart(suite, found, name) for name in metrics if name in found.distinct("metric")]))
    return plot.image(columns, [text.replace("`", "") for text in origins(plotted)])


def points_of(found, metric):
    """[(mounts, value)] of a simulated metric."""
    return sorted((one.mounts, one.value) for one in found.figures if one.metric == metric)


def scaling_panels(found):
    """Yields the PANELS whose metric was measured."""
    units = {one.metric: one.unit for one in found.figures}
    for heading, metric, limit in PANELS:
        if not (points := points_of(found, metric)):
            continue
        curves = [plot.Curve("Plumeria", False, points)]
        if limits := points_of(found, limit):
            busiest = dict(points_of(found, limit.replace("hardware", "busiest OSD")))
            lowest = [(mounts, min(rate, busiest.get(mounts, rate))) for mounts, rate in limits]
            label = "the limit: links or busiest OSD" if busiest else "the hardware's limit"
            curves.append(plot.Curve(label, True, lowest))
        elif not limit and points[0][0] == 1:
            curves.append(plot.Curve("the limit: one mount alone", True,
                                     [(mounts, points[0][1]) for mounts, _ in points]))
        unit = units[metric]
        yield f"{heading} ({unit}, {'less' if unit in COSTS else 'more'} is better)", curves


def scaling_image(everything):
    plotted = {suite: found for suite, found in everything.items() if suite == "simulated"}
    panels = [panel for found in plotted.values() for panel in scaling_panels(found)]
    return plot.curves_image("Plumeria on many simulated mounts", "mounts", panels,
                             [text.replace("`", "") for text in origins(plotted)])


def files(everything):
    """Returns {path: the text that it should have}."""
    def filled(path, suites):
        parts = {suite: table(suite, found) for suite, found in suites.items()}
        parts["origin"] = textwrap.fill(" ".join(origins(suites)), 100, break_on_hyphens=False)
        parts["before"] = beside_before(suites)
        return GENERATED.sub(
            lambda old: f"<!-- {old[1]} -->\n\n{parts.get(old[1], 'Not measured.')}\n\n"
                        "<!-- end -->",
            path.read_text(encoding="utf-8"))

    others = dict(everything)
    size = {"size": others.pop("size")} if "size" in others else {}
    return {DOCUMENT: filled(DOCUMENT, others), SIZING: filled(SIZING, size), PLOT: image(others),
            SCALING_PLOT: scaling_image(others)}
