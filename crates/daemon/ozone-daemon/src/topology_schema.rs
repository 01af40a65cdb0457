//! Parses the network topology schema (`ozone.scm.network.topology.schema.file`, XML or YAML),
//! which defines the layers and their costs.
//!
//! Prefixes and default names are ignored. Java Ozone parses them but bases no decision on them.

use anyhow::{Context, anyhow, bail, ensure};
use ozone_config::{Configuration, decode_text};
use roxmltree::{Document, Node};
use yaml_rust2::{Yaml, YamlLoader};

const KEY: &str = "ozone.scm.network.topology.schema.file";
const FILE_BYTES_MAX: u64 = 64 << 10;
/// The names and layer costs of the schemas bundled in Java Ozone's jars.
const BUILT_IN: [(&str, &[u32]); 3] = [
    ("network-topology-default.xml", &[1, 1]),
    ("network-topology-default.yaml", &[1, 1]),
    ("network-topology-nodegroup.xml", &[1, 1, 1]),
];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Root,
    Inner,
    Leaf,
}

/// Returns the costs of the layers above the hosts, root first. The schema file is looked up as a
/// path, then in the configuration directory.
///
/// # Errors
/// The file is missing or invalid.
pub fn costs(conf: &Configuration) -> anyhow::Result<Vec<u32>> {
    let name =
        conf.get(KEY)?.filter(|name| !name.is_empty()).unwrap_or_else(|| BUILT_IN[0].0.to_owned());
    let places =
        [Some(name.clone().into()), conf.directory().map(|directory| directory.join(&name))];
    let Some(path) = places.into_iter().flatten().find(|path| path.exists()) else {
        let known = BUILT_IN.iter().find(|(known, _)| *known == name);
        return known.map(|(_, costs)| costs.to_vec()).with_context(|| {
            format!(
                "{KEY}: file {name} not found, neither as a path nor in the configuration directory"
            )
        });
    };
    let read = || {
        ensure!(
            path.metadata()?.len() <= FILE_BYTES_MAX,
            "the file is larger than {FILE_BYTES_MAX} bytes"
        );
        parse(&decode_text(&std::fs::read(&path)?).map_err(|error| anyhow!(error))?)
    };
    read().with_context(|| format!("{KEY}: {}", path.display()))
}

fn parse(text: &str) -> anyhow::Result<Vec<u32>> {
    let layers = if text.trim_start().starts_with('<') {
        of_xml(text.trim_start())?
    } else {
        of_yaml(text)?
    };
    match layers.as_slice() {
        [(Kind::Root, root), inner @ .., (Kind::Leaf, _)]
            if inner.iter().all(|(kind, _)| *kind == Kind::Inner) =>
        {
            Ok([*root].into_iter().chain(inner.iter().map(|(_, cost)| *cost)).collect())
        }
        _ => bail!("the layers must be one root, then any inner nodes, then one leaf"),
    }
}

fn layer(kind: Option<&str>, cost: Option<&str>) -> anyhow::Result<(Kind, u32)> {
    let kind = match kind.context("a layer has no type")?.to_lowercase().replace('_', "").as_str() {
        "root" => Kind::Root,
        "innernode" => Kind::Inner,
        "leaf" | "leafnode" => Kind::Leaf,
        other => bail!("invalid layer type {other}; expected Root, InnerNode or Leaf"),
    };
    let cost = cost.unwrap_or("0");
    Ok((
        kind,
        cost.parse()
            .ok()
            .with_context(|| format!("the cost must be a non-negative integer, got {cost}"))?,
    ))
}

fn of_xml(text: &str) -> anyhow::Result<Vec<(Kind, u32)>> {
    fn field<'a>(node: Node<'a, '_>, name: &str) -> Option<&'a str> {
        let found =
            node.descendants().find(|child| child.tag_name().name().eq_ignore_ascii_case(name))?;
        found
            .children()
            .filter(Node::is_text)
            .filter_map(|text| text.text())
            .map(str::trim)
            .find(|text| !text.is_empty())
    }
    let document = Document::parse(text)?;
    let root = document.root_element();
    ensure!(field(root, "layoutversion") == Some("1"), "<layoutversion> must be 1");
    let path = field(root, "path").context("<topology> has no <path>")?;
    let layers = path.split('/').filter(|id| !id.is_empty()).map(|id| {
        let found = root
            .descendants()
            .find(|node| node.has_tag_name("layer") && node.attribute("id") == Some(id));
        let found =
            found.with_context(|| format!("the path refers to the undefined layer {id}"))?;
        layer(field(found, "type"), field(found, "cost"))
    });
    layers.collect()
}

fn of_yaml(text: &str) -> anyhow::Result<Vec<(Kind, u32)>> {
    let documents = YamlLoader::load_from_str(text)?;
    let layers =
        std::iter::successors(documents.first(), |above| above["sublayer"].as_vec()?.first());
    let layers = layers.map(|found| {
        let cost = match &found["cost"] {
            Yaml::Integer(cost) => Some(cost.to_string()),
            Yaml::String(cost) | Yaml::Real(cost) => Some(cost.clone()),
            _ => None,
        };
        layer(found["type"].as_str(), cost.as_deref())
    });
    layers.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const XML: &str = r#"<configuration><layoutversion> 1 </layoutversion><layers>
        <layer id="host"><type>Leaf</type></layer>
        <layer id="site"><cost><!-- fibre -->3</cost><type>InnerNode</type></layer>
        <layer id="world"><cost>10</cost><type>Root</type></layer>
        </layers><topology><path>/world/site/host</path></topology></configuration>"#;
    const YAML: &str = "type: ROOT\ncost: 10\nsublayer:\n- type: INNER_NODE # fibre\n  cost: 3\n  sublayer:\n  - type: LEAF_NODE\n";

    fn of_file(name: &str) -> anyhow::Result<Vec<u32>> {
        let mut conf = Configuration::default();
        conf.set(KEY, name);
        costs(&conf)
    }

    #[test]
    fn both_forms_say_the_same_however_they_are_saved() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for text in [XML, YAML] {
            for saved in [text.to_owned(), format!("\u{feff}\n{text}").replace('\n', "\r\n")] {
                std::fs::write(&file, saved).unwrap();
                assert_eq!(of_file(file.path().to_str().unwrap()).unwrap(), [10, 3]);
            }
        }
        assert_eq!(of_file("network-topology-nodegroup.xml").unwrap(), [1, 1, 1]);
    }

    #[test]
    fn a_mistake_is_named() {
        for (text, expected) in [
            (XML.replace("/site/", "/room/"), "undefined layer room"),
            (XML.replace("/world/site", "/site/world"), "must be one root"),
            (YAML.replace("10", "-1"), "integer, got -1"),
            (YAML.replace("LEAF_NODE", "twig"), "invalid layer type twig"),
        ] {
            assert!(parse(&text).unwrap_err().to_string().contains(expected), "{expected}");
        }
        assert!(of_file("none.xml").unwrap_err().to_string().contains("file none.xml not found"));
    }
}
