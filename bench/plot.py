"""Draws columns of bar charts as one SVG image. The same input always gives the same bytes."""
import html
import typing

# The background is transparent, so these colours must be readable on both white and black.
TEXT, OURS, THEIRS = "#777e87", "#e0457b", "#3d86c6"
# The layout, in pixels.
MARGIN, COLUMN_WIDTH, LABEL_WIDTH, BAR_WIDTH, LINE_HEIGHT, BAR_HEIGHT = 10, 480, 170, 230, 19, 13


class Bar(typing.NamedTuple):
    label: str
    is_ours: bool
    value: float
    caption: str


def text(x, line, words, attributes=""):
    return (f'<text x="{x:.0f}" y="{line * LINE_HEIGHT}"{attributes}>'
            f"{html.escape(words, quote=False)}</text>")


def chart(left, first_line, title, bars):
    """Yields the elements of one chart. Its scale is linear, and begins at zero."""
    yield text(left, first_line, title)
    x, longest = left + LABEL_WIDTH, max((bar.value for bar in bars), default=0) or 1
    for line, bar in enumerate(bars, first_line + 1):
        width = BAR_WIDTH * bar.value / longest
        yield text(x - 6, line, bar.label, ' text-anchor="end"')
        yield (f'<rect x="{x}" y="{line * LINE_HEIGHT - BAR_HEIGHT + 2}" width="{width:.1f}" '
               f'height="{BAR_HEIGHT}" fill="{OURS if bar.is_ours else THEIRS}"/>')
        yield text(x + width + 5, line, bar.caption)


def image(columns, notes):
    """`columns` is a list of (heading, charts), and a chart is (title, bars)."""
    chart_lines = 2 + max((len(bars) for _, charts in columns for _, bars in charts), default=0)
    notes_line = 3 + chart_lines * max((len(charts) for _, charts in columns), default=0)
    width = 2 * MARGIN + COLUMN_WIDTH * len(columns)
    height = (notes_line + len(notes)) * LINE_HEIGHT
    lines = [f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" viewBox='
             f'"0 0 {width} {height}" font-family="sans-serif" font-size="13" fill="{TEXT}">',
             "<title>Plumeria beside other file systems</title>"]
    for column, (heading, charts) in enumerate(columns):
        left = MARGIN + column * COLUMN_WIDTH
        lines.append(text(left, 1, heading, ' font-weight="bold"'))
        for row, (title, bars) in enumerate(charts):
            lines += chart(left, 3 + row * chart_lines, title, bars)
    lines += [text(MARGIN, line, note) for line, note in enumerate(notes, notes_line)]
    return "\n".join([*lines, "</svg>\n"])
