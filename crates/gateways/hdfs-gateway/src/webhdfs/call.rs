//! The path and the parameters of a WebHDFS request.

use crate::exception::{Class, Exception, Result};
use crate::namespace::normalize;

pub const PREFIX: &str = "/webhdfs/v1";

pub struct WebHdfsRequest {
    pub path: String,
    /// In capitals.
    pub operation: String,
    /// By their names in small letters. The first of a name counts, and an empty one is absent.
    parameters: Vec<(String, String)>,
}

pub fn invalid(name: &str, value: &str, expected: &str) -> Exception {
    Class::IllegalArgument.with(format!(
        "Invalid value for webhdfs parameter \"{name}\": '{value}' is not {expected}"
    ))
}

impl WebHdfsRequest {
    /// From the parts of a URI, both still percent-encoded.
    pub fn parse(path: &str, query: &str) -> Result<Self> {
        let path = percent_encoding::percent_decode_str(path.strip_prefix(PREFIX).unwrap_or(path))
            .decode_utf8();
        let path = path.map_err(|_| Class::InvalidPath.with("The path is not UTF-8"))?;
        let pairs = form_urlencoded::parse(query.as_bytes()).filter(|(_, value)| !value.is_empty());
        let parameters =
            pairs.map(|(name, value)| (name.to_ascii_lowercase(), value.into_owned())).collect();
        let mut call = Self {
            path: normalize(&format!("/{}", path.trim_start_matches('/')))?,
            operation: String::new(),
            parameters,
        };
        call.operation = call.required("op")?.to_ascii_uppercase();
        Ok(call)
    }

    pub fn text(&self, name: &str) -> Option<&str> {
        self.all(name).next()
    }

    pub fn all(&self, name: &str) -> impl Iterator<Item = &str> {
        self.parameters.iter().filter(move |it| it.0 == name).map(|it| &*it.1)
    }

    pub fn required(&self, name: &str) -> Result<&str> {
        self.text(name).ok_or_else(|| {
            Class::IllegalArgument.with(format!("The webhdfs parameter \"{name}\" is missing"))
        })
    }

    pub fn flag(&self, name: &str) -> Result<Option<bool>> {
        let parse = |value: &str| {
            value.to_ascii_lowercase().parse().map_err(|_| invalid(name, value, "true or false"))
        };
        self.text(name).map(parse).transpose()
    }

    pub fn number(&self, name: &str) -> Result<Option<u64>> {
        self.text(name)
            .map(|value| value.parse().map_err(|_| invalid(name, value, "a number from 0")))
            .transpose()
    }

    pub fn signed(&self, name: &str, default: i64) -> Result<i64> {
        self.text(name).map_or(Ok(default), |value| {
            value.parse().map_err(|_| invalid(name, value, "a number"))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_are_read_as_real_clients_write_them() {
        let call = WebHdfsRequest::parse(
            "/webhdfs/v1//v/b/a+b%20c%25/",
            "op=create&Overwrite=True&user.name=a&user.name=b&offset=",
        )
        .unwrap();
        assert_eq!((call.path.as_str(), call.operation.as_str()), ("/v/b/a+b c%", "CREATE"));
        assert_eq!(
            (call.flag("overwrite").unwrap(), call.text("user.name")),
            (Some(true), Some("a"))
        );
        assert_eq!(call.number("offset").unwrap(), None);
        assert_eq!(WebHdfsRequest::parse("/webhdfs/v1", "op=LISTSTATUS").unwrap().path, "/");
    }

    #[test]
    fn a_path_cannot_leave_the_root() {
        for path in ["/webhdfs/v1/a/../b", "/webhdfs/v1/a/%2e%2e/b", "/webhdfs/v1/%ff"] {
            assert_eq!(
                WebHdfsRequest::parse(path, "op=OPEN").err().unwrap().class,
                Class::InvalidPath,
                "{path}"
            );
        }
    }
}
