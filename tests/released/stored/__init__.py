"""What each data format adds to an archive. `fill` stores it, and `check` reads it back. A released module never checks less."""

from tests.released.stored import format_1, format_2, format_3, format_4, format_5, format_6

FORMATS = [format_1, format_2, format_3, format_4, format_5, format_6]
