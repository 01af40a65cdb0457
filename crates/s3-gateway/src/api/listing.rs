//! Listings: names in order, with those that share a beginning as one where a delimiter is given.

use om_proto::BucketLayoutProto;
use ozone_client::key::KeySummary;
use ozone_client::{Bucket, ClientError, OzoneClient};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use s3s::dto::*;
use s3s::{S3Error, S3ErrorCode, S3Request, S3Response, S3Result};

use crate::api::storage;
use crate::http::errors;
use crate::service::{Service, owner, time};

/// Behind all names that begin alike.
const LAST: char = '\u{10FFFF}';
/// What `encoding-type=url` leaves as it is.
const PLAIN: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~').remove(b'/');

/// What a listing shows.
#[derive(Clone, PartialEq, Debug)]
pub enum Entry {
    /// An object.
    Object(KeySummary),
    /// Names that begin so, up to the delimiter.
    Prefix(String),
}

impl Entry {
    /// Of the object, or that with which names begin.
    pub fn name(&self) -> &str {
        match self {
            Self::Object(key) => &key.name,
            Self::Prefix(name) => name,
        }
    }
}

/// What to list.
pub struct Wanted<'a> {
    /// Names begin so.
    pub prefix: &'a str,
    /// Up to this text, names that are alike are shown once.
    pub delimiter: Option<&'a str>,
    /// At most so many.
    pub count: usize,
}

impl Wanted<'_> {
    /// The group that a name belongs to: up to the first delimiter after the prefix.
    pub fn group<'a>(&self, name: &'a str) -> Option<&'a str> {
        let (delimiter, start) = (self.delimiter?, self.prefix.len());
        name.get(..start + name.get(start..)?.find(delimiter)? + delimiter.len())
    }

    /// Where to go on after a name; after a group, behind all that is in it.
    pub fn beginning(&self, after: String) -> String {
        let is_group = after.starts_with(self.prefix) && self.group(&after) == Some(&after);
        if is_group { behind(&after) } else { after }
    }
}

/// Names that are wanted, as long as they come: says where to go on after each.
struct Gatherer<'a> {
    wanted: Wanted<'a>,
    entries: Vec<Entry>,
    is_full: bool,
}

/// What follows a name.
#[derive(PartialEq, Eq, Debug)]
enum Then {
    /// The next one.
    Next,
    /// The first one behind this.
    Skip(String),
    /// Nothing that is wanted.
    End,
}

impl Gatherer<'_> {
    fn take(&mut self, key: KeySummary) -> Then {
        if self.entries.len() == self.wanted.count {
            self.is_full = true;
            return Then::End;
        }
        match self.wanted.group(&key.name).map(str::to_owned) {
            Some(group) => {
                let behind = behind(&group);
                self.entries.push(Entry::Prefix(group));
                Then::Skip(behind)
            }
            None => {
                self.entries.push(Entry::Object(key));
                Then::Next
            }
        }
    }
}

/// Behind all names that begin so.
pub fn behind(group: &str) -> String {
    format!("{group}{LAST}")
}

async fn list(
    client: &OzoneClient,
    bucket: &Bucket,
    wanted: Wanted<'_>,
    after: Option<String>,
    page: u32,
) -> Result<(Vec<Entry>, bool), ClientError> {
    let mut at = after.map(|name| wanted.beginning(name));
    // Elsewhere keys that were uploaded in parts are no files either.
    let has_folders = bucket.layout == BucketLayoutProto::FileSystemOptimized;
    let prefix = wanted.prefix;
    let mut gatherer = Gatherer { wanted, entries: Vec::new(), is_full: false };
    'pages: loop {
        let left = gatherer.wanted.count - gatherer.entries.len() + 1;
        let rows = u32::try_from(left).unwrap_or(page).min(page);
        let (keys, more) = client.list_keys(bucket, prefix, at.as_deref(), rows).await?;
        for mut key in keys {
            at = Some(key.name.clone());
            // The Ozone Manager takes a slash at the beginning for none.
            if !key.name.starts_with(prefix) {
                continue;
            }
            if has_folders && !key.is_file && !key.name.ends_with('/') {
                key.name.push('/');
            }
            match gatherer.take(key) {
                Then::Next => {}
                Then::Skip(to) => {
                    at = Some(to);
                    continue 'pages;
                }
                Then::End => break 'pages,
            }
        }
        if !more {
            break;
        }
    }
    Ok((gatherer.entries, gatherer.is_full))
}

/// How names are written in an answer.
pub struct Names(bool);

impl Names {
    /// As a request wants them.
    pub fn new(encoding: Option<&EncodingType>) -> S3Result<Self> {
        match encoding {
            None => Ok(Self(false)),
            Some(encoding) if encoding.as_str() == EncodingType::URL => Ok(Self(true)),
            Some(_) => {
                let text = "encoding-type can only be url";
                Err(S3Error::with_message(S3ErrorCode::InvalidArgument, text))
            }
        }
    }

    /// A name.
    pub fn of(&self, name: &str) -> String {
        if self.0 { utf8_percent_encode(name, PLAIN).to_string() } else { name.to_owned() }
    }

    /// An empty one is none.
    pub fn delimiter(&self, given: Option<String>) -> Option<String> {
        given.filter(|delimiter| !delimiter.is_empty()).map(|delimiter| self.of(&delimiter))
    }

    fn split(&self, entries: Vec<Entry>, with_owner: bool) -> (Vec<Object>, Vec<CommonPrefix>) {
        let (mut objects, mut groups) = (Vec::new(), Vec::new());
        for entry in entries {
            match entry {
                Entry::Prefix(name) => groups.push(CommonPrefix { prefix: Some(self.of(&name)) }),
                Entry::Object(key) => objects.push(Object {
                    e_tag: key.etag.map(ETag::Strong),
                    key: Some(self.of(&key.name)),
                    last_modified: Some(time(key.modification_time)),
                    owner: key.owner.as_deref().filter(|_| with_owner).map(owner),
                    size: Some(key.data_size.cast_signed()),
                    storage_class: Some(ObjectStorageClass::from_static(storage::class(
                        key.replication,
                    ))),
                    ..Object::default()
                }),
            }
        }
        (objects, groups)
    }
}

/// What both forms of the call have in common.
struct Asked {
    bucket: String,
    prefix: Option<String>,
    delimiter: Option<String>,
    max_keys: Option<i32>,
    encoding: Option<EncodingType>,
    after: Option<String>,
}

struct Found {
    entries: Vec<Entry>,
    more: bool,
    max_keys: i32,
    names: Names,
}

/// What a client asked for, and how many rows that is here.
pub fn count_of(asked: Option<i32>, most: u32) -> S3Result<(i32, usize)> {
    let asked = asked.unwrap_or(1000);
    let count = u32::try_from(asked).map_err(|_| {
        S3Error::with_message(S3ErrorCode::InvalidArgument, "max-keys must not be negative")
    })?;
    Ok((asked, count.min(most) as usize))
}

impl Service {
    /// The names of a bucket behind `after`, and whether there are more.
    pub(crate) async fn find_entries(
        &self,
        client: &OzoneClient,
        bucket: &Bucket,
        wanted: Wanted<'_>,
        after: Option<String>,
    ) -> S3Result<(Vec<Entry>, bool)> {
        let page = self.settings.list_max;
        list(client, bucket, wanted, after, page).await.map_err(errors::of)
    }

    async fn find_objects<T>(&self, request: &S3Request<T>, asked: &Asked) -> S3Result<Found> {
        let client = self.client(request)?;
        let (max_keys, count) = count_of(asked.max_keys, self.settings.list_max)?;
        let names = Names::new(asked.encoding.as_ref())?;
        let bucket = client.bucket(self.volume(), &asked.bucket).await.map_err(errors::of)?;
        let (entries, more) = if count == 0 {
            (Vec::new(), false)
        } else {
            let wanted = Wanted {
                prefix: asked.prefix.as_deref().unwrap_or_default(),
                delimiter: asked.delimiter.as_deref().filter(|delimiter| !delimiter.is_empty()),
                count,
            };
            let after = asked.after.clone().filter(|after| !after.is_empty());
            self.find_entries(&client, &bucket, wanted, after).await?
        };
        Ok(Found { entries, more, max_keys, names })
    }

    pub(crate) async fn list_objects(
        &self,
        request: S3Request<ListObjectsInput>,
    ) -> S3Result<S3Response<ListObjectsOutput>> {
        let input = request.input.clone();
        let asked = Asked {
            bucket: input.bucket,
            prefix: input.prefix,
            delimiter: input.delimiter,
            max_keys: input.max_keys,
            encoding: input.encoding_type,
            after: input.marker,
        };
        let Found { entries, more, max_keys, names } = self.find_objects(&request, &asked).await?;
        let next = entries.last().filter(|_| more).map(|entry| names.of(entry.name()));
        let (contents, groups) = names.split(entries, true);
        Ok(S3Response::new(ListObjectsOutput {
            name: Some(asked.bucket),
            prefix: Some(names.of(&asked.prefix.unwrap_or_default())),
            marker: Some(names.of(&asked.after.unwrap_or_default())),
            max_keys: Some(max_keys),
            is_truncated: Some(more),
            contents: Some(contents),
            common_prefixes: Some(groups),
            // As at AWS, names of objects are markers enough.
            next_marker: next.filter(|_| asked.delimiter.is_some()),
            delimiter: names.delimiter(asked.delimiter),
            encoding_type: asked.encoding,
            ..ListObjectsOutput::default()
        }))
    }

    pub(crate) async fn list_objects_v2(
        &self,
        request: S3Request<ListObjectsV2Input>,
    ) -> S3Result<S3Response<ListObjectsV2Output>> {
        let input = request.input.clone();
        let after = match &input.continuation_token {
            Some(token) => Some(from_token(token)?),
            None => input.start_after.clone(),
        };
        let asked = Asked {
            bucket: input.bucket,
            prefix: input.prefix,
            delimiter: input.delimiter,
            max_keys: input.max_keys,
            encoding: input.encoding_type,
            after,
        };
        let Found { entries, more, max_keys, names } = self.find_objects(&request, &asked).await?;
        let next = entries.last().filter(|_| more).map(|entry| to_token(entry.name()));
        let (contents, groups) = names.split(entries, input.fetch_owner == Some(true));
        Ok(S3Response::new(ListObjectsV2Output {
            name: Some(asked.bucket),
            prefix: Some(names.of(&asked.prefix.unwrap_or_default())),
            max_keys: Some(max_keys),
            key_count: i32::try_from(contents.len() + groups.len()).ok(),
            continuation_token: input.continuation_token,
            is_truncated: Some(more),
            next_continuation_token: next,
            contents: Some(contents),
            common_prefixes: Some(groups),
            delimiter: names.delimiter(asked.delimiter),
            encoding_type: asked.encoding,
            start_after: input.start_after.map(|start| names.of(&start)),
            ..ListObjectsV2Output::default()
        }))
    }
}

/// Tokens are no names, so that nobody makes them.
fn to_token(name: &str) -> String {
    hex::encode(name)
}

fn from_token(token: &str) -> S3Result<String> {
    let name = hex::decode(token).ok().and_then(|bytes| String::from_utf8(bytes).ok());
    name.ok_or_else(|| {
        let text = "the continuation token is not one of this store";
        S3Error::with_message(S3ErrorCode::InvalidArgument, text)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(name: &str) -> KeySummary {
        KeySummary {
            volume: "s3v".to_owned(),
            bucket: "b".to_owned(),
            name: name.to_owned(),
            owner: None,
            data_size: 0,
            creation_time: 0,
            modification_time: 0,
            replication: None,
            is_file: true,
            etag: None,
        }
    }

    /// Lists as the Ozone Manager does, row by row.
    fn listed(
        names: &[&str],
        prefix: &str,
        delimiter: Option<&str>,
        count: usize,
    ) -> (Vec<String>, bool) {
        let wanted = Wanted { prefix, delimiter, count };
        let mut gatherer = Gatherer { wanted, entries: Vec::new(), is_full: false };
        let mut behind = String::new();
        for name in names.iter().filter(|name| name.starts_with(prefix)) {
            if **name <= *behind {
                continue;
            }
            match gatherer.take(key(name)) {
                Then::Next => {}
                Then::Skip(to) => behind = to,
                Then::End => break,
            }
        }
        (gatherer.entries.iter().map(|entry| entry.name().to_owned()).collect(), gatherer.is_full)
    }

    #[test]
    fn names_up_to_the_delimiter_are_shown_once() {
        let names = ["a", "b/1", "b/2", "b/c/3", "bä", "c//d"];
        let all = |prefix, delimiter, count| listed(&names, prefix, delimiter, count);
        assert_eq!(all("", Some("/"), 9).0, ["a", "b/", "bä", "c/"]);
        assert_eq!(all("b/", Some("/"), 9).0, ["b/1", "b/2", "b/c/"]);
        assert_eq!(all("", Some("ä"), 9).0, ["a", "b/1", "b/2", "b/c/3", "bä", "c//d"]);
        assert_eq!(all("", None, 6), (names.map(str::to_owned).to_vec(), false));
        assert_eq!(all("", Some("/"), 2), (vec!["a".to_owned(), "b/".to_owned()], true));
        assert!(!all("", Some("/"), 4).1);
    }

    #[test]
    fn a_listing_goes_on_behind_a_group_but_within_its_prefix() {
        let beginning = |prefix, after: &str| {
            Wanted { prefix, delimiter: Some("/"), count: 1 }.beginning(after.to_owned())
        };
        assert_eq!(beginning("", "a/"), behind("a/"));
        for (prefix, after) in [("", "a"), ("a/", "a/"), ("b", "a/"), ("", "a/1"), ("", "a/b/")] {
            assert_eq!(beginning(prefix, after), after);
        }
    }

    #[test]
    fn a_token_gives_the_name_back() {
        for name in ["", "a b/ü", "\u{1}"] {
            assert_eq!(from_token(&to_token(name)).unwrap(), name);
        }
        for wrong in ["x", "zz", "ff", "ü"] {
            assert!(from_token(wrong).is_err(), "{wrong}");
        }
    }
}
