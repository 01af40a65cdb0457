//! The OpenAPI 3.1 description of the calls.

use serde_json::{Map, Value, json};

use super::BASE;
use super::calls::Endpoint;

pub fn describe(calls: &[Endpoint]) -> Value {
    let paths: Map<_, _> = calls
        .iter()
        .map(|call| (call.path.to_owned(), json!({ "get": operation(call) })))
        .collect();
    json!({
        "openapi": "3.1.0",
        "info": { "title": "Ozonide's Recon API", "version": env!("CARGO_PKG_VERSION") },
        "servers": [{ "url": BASE }],
        "paths": paths,
    })
}

fn operation(call: &Endpoint) -> Value {
    let parameters = call.parameters.split_whitespace().map(|parameter| {
        let (name, kind) = parameter.split_once(':').unwrap_or((parameter, "string"));
        let (name, is_required) = name.strip_suffix('!').map_or((name, false), |name| (name, true));
        let place = if call.path.contains(&format!("{{{name}}}")) { "path" } else { "query" };
        json!({ "name": name, "in": place, "required": is_required, "schema": { "type": kind } })
    });
    let content = |kind: &str, schema: Value| json!({ kind: { "schema": schema } });
    json!({
        "summary": call.summary,
        "parameters": parameters.collect::<Value>(),
        "responses": {
            "200": {
                "description": "Times are in milliseconds since 1970, and sizes in bytes.",
                "content": content("application/json", schema(&call.shape)),
            },
            "default": {
                "description": "400 for an invalid parameter, 401 or 403 if access is denied, 503 while no OM or SCM leads.",
                "content": content("text/plain", json!({ "type": "string" })),
            },
        },
    })
}

/// See [`Endpoint::shape`]. What is unknown or does not apply is null.
fn schema(shape: &Value) -> Value {
    match shape {
        Value::Array(items) => {
            json!({ "type": ["array", "null"], "items": items.first().map(schema) })
        }
        Value::Object(fields) => {
            let mut properties = Map::new();
            for (names, shape) in fields {
                properties.extend(names.split(' ').map(|name| (name.to_owned(), schema(shape))));
            }
            json!({ "type": ["object", "null"], "properties": properties })
        }
        kind => json!({ "type": [kind, "null"] }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_variable_of_a_path_is_a_required_parameter() {
        let description = describe(&crate::api::calls::all());
        for (path, item) in description["paths"].as_object().unwrap() {
            let parameters = item["get"]["parameters"].as_array().unwrap();
            let in_path =
                parameters.iter().filter(|it| it["in"] == "path" && it["required"] == true);
            assert_eq!(in_path.count(), path.matches('{').count(), "{path}");
        }
    }
}
