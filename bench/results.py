"""Measured figures, and the directory that keeps them.

Each suite has one file, SUITE.jsonl. Its first line is an Origin and each other line a Figure. A
figure that was measured in several rounds has a line for each.
"""
import json
import statistics
import typing

FAILED = "failed"  # the unit of a Figure that stands for a workload which gave no result
COSTS = ("ms", "s")  # the units in which less is faster


class Origin(typing.NamedTuple):
    commit: str
    machine: str
    size: str
    rounds: int
    delay_ms: float  # of the peers that have one


class Figure(typing.NamedTuple):
    peer: str
    metric: str  # for people: it is the title of a row
    value: float
    unit: str
    wrong: int = 0  # stale reads or lost updates
    mounts: int = 0  # if the suite varies their number
    files: int = 0  # likewise, of the store
    cpu_ms: int = 0  # of the whole machine, for a program that is timed
    requests: typing.Optional[float] = None  # from the kernel to daemons; for a rate, of one step

    def line(self):
        fields = self._replace(value=float(f"{self.value:.5g}"))._asdict()
        return json.dumps({name: value for name, value in fields.items()
                           if (name, value) not in self._field_defaults.items()})

    def speed_beside(self, other):
        """How many times as fast as the other figure this one is."""
        return other.value / self.value if self.unit in COSTS else self.value / other.value


class Results(typing.NamedTuple):
    """Of one suite."""
    origin: Origin
    figures: list

    def distinct(self, field):
        """The values of a field, in the order of measuring."""
        return list(dict.fromkeys(getattr(one, field) for one in self.figures
                                  if one.unit != FAILED))

    def failures(self):
        return [one for one in self.figures if one.unit == FAILED]

    def median(self, peer, metric, mounts=0, files=0):
        """One Figure for all rounds, which is wrong if any was; None if there is none."""
        rounds = [one for one in self.figures if one.unit != FAILED and
                  (one.peer, one.metric, one.mounts, one.files) == (peer, metric, mounts, files)]
        if not rounds:
            return None
        counts = [one.requests for one in rounds if one.requests is not None]
        return rounds[0]._replace(value=statistics.median(one.value for one in rounds),
                                  cpu_ms=statistics.median(one.cpu_ms for one in rounds),
                                  requests=statistics.median(counts) if counts else None,
                                  wrong=sum(one.wrong for one in rounds))

    def save(self, directory, suite):
        lines = [json.dumps(self.origin._asdict()), *(one.line() for one in self.figures)]
        (directory / f"{suite}.jsonl").write_text("\n".join(lines) + "\n", encoding="utf-8")


def load(directory):
    """Returns {name of a suite: Results}."""
    found = {}
    for path in sorted(directory.glob("*.jsonl")):
        first, *others = map(json.loads, path.read_text(encoding="utf-8").splitlines())
        found[path.stem] = Results(Origin(**first), [Figure(**line) for line in others])
    return found
