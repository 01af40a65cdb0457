"""Configuration directories."""

import pathlib
import xml.etree.ElementTree as ElementTree
from collections.abc import Mapping
from xml.sax.saxutils import escape


def read_site(conf: pathlib.Path | str) -> dict[str, str]:
    """The settings in a configuration directory."""
    root = ElementTree.parse(pathlib.Path(conf) / "ozone-site.xml").getroot()
    return {p.findtext("name", ""): p.findtext("value") or "" for p in root.iter("property")}


def write_site(conf: pathlib.Path, settings: Mapping[str, object], name: str = "ozone-site.xml") -> None:
    conf.mkdir(parents=True, exist_ok=True)
    rows = "".join(
        f"  <property><name>{escape(key)}</name><value>{escape(str(value))}</value></property>\n" for key, value in sorted(settings.items())
    )
    (conf / name).write_text(f"<configuration>\n{rows}</configuration>\n")
