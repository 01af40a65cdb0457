"""The command line that benchmarks share."""

import argparse
import pathlib

from tests.harness.prerequisites import TARGET


def program(text: str) -> pathlib.Path:
    if not (path := pathlib.Path(text).resolve()).exists():
        raise argparse.ArgumentTypeError(f"{path} does not exist")
    return path


def setting(text: str) -> tuple[str, str]:
    key, separator, value = text.partition("=")
    if not separator:
        raise argparse.ArgumentTypeError(f"must be KEY=VALUE, got {text}")
    return key, value


class Parser(argparse.ArgumentParser):
    """An argument parser that has the option `--ozone`, unless `with_ozone` is false."""

    def __init__(self, description: str | None, with_ozone: bool = True) -> None:
        super().__init__(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
        if with_ozone:
            self.add_argument("--ozone", type=program, default=TARGET / "release/ozone", help="default: the release build")

    def add_settings(self, flag: str, description: str) -> None:
        """Adds a repeatable option KEY=VALUE, which is parsed into `settings` as a list of pairs."""
        self.add_argument(flag, dest="settings", type=setting, action="append", default=[], metavar="KEY=VALUE", help=description)

    def add_fill_bucket(self) -> None:
        self.add_argument("--fill-bucket", type=program, metavar="PROGRAM", help="the built `fill_bucket` bench; by default Cargo builds it")
