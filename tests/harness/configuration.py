"""Configuration directories."""

import pathlib
import xml.etree.ElementTree as ElementTree
from collections.abc import Mapping
from xml.sax.saxutils import escape


def read_site(conf: pathlib.Path | str) -> dict[str, str]:
    """The settings in a configuration directory."""
    root = ElementTree.parse(pathlib.Path(conf) / "ozone-site.xml").getroot()
    return {p.findtext("name", ""): p.findtext("value") or "" for p in root.iter("property")}


TRUSTED_NETWORKS = "ozonide.trusted.networks"


def write_site(conf: pathlib.Path, settings: Mapping[str, object], name: str = "ozone-site.xml") -> None:
    """`ozone-site.xml` trusts the machines of `hosts`, unless `settings` has another value or `None`."""
    conf.mkdir(parents=True, exist_ok=True)
    pairs = sorted((({TRUSTED_NETWORKS: "198.18.0.0/15"} if name == "ozone-site.xml" else {}) | dict(settings)).items())
    rows = "".join(
        f"  <property><name>{escape(key)}</name><value>{escape(str(value))}</value></property>\n" for key, value in pairs if value is not None
    )
    (conf / name).write_text(f"<configuration>\n{rows}</configuration>\n")
