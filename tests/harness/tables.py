"""Plain-text tables for reports."""


def table(rows, heads):
    cells = [[str(cell) for cell in row] for row in rows]
    widths = [max(len(row[i]) for row in [heads, *cells]) for i in range(len(heads))]
    line = lambda row: "  ".join(cell.ljust(width) for cell, width in zip(row, widths)).rstrip()  # noqa: E731
    return "\n".join([line(heads), line(["-" * width for width in widths]), *map(line, cells)])
