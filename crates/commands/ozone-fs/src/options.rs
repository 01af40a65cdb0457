//! Parses the options of one command, which start with a dash and precede its paths
//! (`CommandFormat`).

use std::collections::{BTreeMap, BTreeSet};

use super::command_error::CommandError;

/// The options and the number of paths that a command accepts.
pub struct Format {
    least: usize,
    most: usize,
    flags: &'static [&'static str],
    values: &'static [&'static str],
    ignores_unknown: bool,
}

/// The flags and option values found on a command line.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ParsedOptions {
    flags: BTreeSet<String>,
    values: BTreeMap<String, String>,
}

impl ParsedOptions {
    /// Whether this flag was given.
    pub fn has(&self, flag: &str) -> bool {
        self.flags.contains(flag)
    }

    /// All flags that were given.
    pub fn flags(&self) -> impl Iterator<Item = &str> {
        self.flags.iter().map(String::as_str)
    }

    /// The value that was given with this option.
    pub fn value(&self, option: &str) -> Option<&str> {
        self.values.get(option).map(String::as_str)
    }
}

impl Format {
    /// Creates a format that accepts `flags` and between `least` and `most` paths.
    pub const fn new(least: usize, most: usize, flags: &'static [&'static str]) -> Self {
        Self { least, most, flags, values: &[], ignores_unknown: false }
    }

    /// Sets the options that take a value.
    #[must_use]
    pub const fn with_values(self, values: &'static [&'static str]) -> Self {
        Self { values, ..self }
    }

    /// Treats unknown words that start with a dash as paths instead of rejecting them.
    #[must_use]
    pub const fn ignoring_unknown(self) -> Self {
        Self { ignores_unknown: true, ..self }
    }

    /// Parses and removes the options from `arguments`, leaving the paths.
    ///
    /// # Errors
    /// An option is unknown, or there are too few or too many paths.
    pub fn parse(&self, arguments: &mut Vec<String>) -> Result<ParsedOptions, CommandError> {
        let mut given = ParsedOptions::default();
        let mut at = 0;
        while at < arguments.len() {
            let word = &arguments[at];
            let Some(option) = word.strip_prefix('-').filter(|option| !option.is_empty()) else {
                break;
            };
            if option == "-" {
                arguments.remove(at);
                break;
            }
            if self.flags.contains(&option) {
                given.flags.insert(option.to_owned());
                arguments.remove(at);
            } else if self.values.contains(&option) {
                let option = option.to_owned();
                arguments.remove(at);
                let follows = arguments.len() > self.least
                    && arguments.get(at).is_some_and(|next| !next.starts_with('-'));
                let value = if follows { arguments.remove(at) } else { String::new() };
                given.values.insert(option, value);
            } else if self.ignores_unknown {
                at += 1;
            } else {
                return Err(CommandError::Illegal(format!("Illegal option {word}")));
            }
        }
        let count = arguments.len();
        if count < self.least {
            let text = format!("Not enough arguments: expected {} but got {count}", self.least);
            return Err(CommandError::Illegal(text));
        }
        if count > self.most {
            let text = format!("Too many arguments: expected {} but got {count}", self.most);
            return Err(CommandError::Illegal(text));
        }
        Ok(given)
    }
}

/// No limit to the number of paths.
pub const MANY: usize = usize::MAX;

#[cfg(test)]
mod tests {
    use super::*;

    fn words(text: &str) -> Vec<String> {
        text.split_whitespace().map(str::to_owned).collect()
    }

    #[test]
    fn options_come_before_paths() {
        let format = Format::new(1, MANY, &["f", "skipTrash"]).with_values(&["t"]);
        let mut arguments = words("-f -t 4 -skipTrash a -f");
        let given = format.parse(&mut arguments).unwrap();
        assert!(given.has("f") && given.has("skipTrash"));
        assert_eq!(given.value("t"), Some("4"));
        assert_eq!(arguments, words("a -f"));
        let mut arguments = words("-- -f");
        assert_eq!(format.parse(&mut arguments).unwrap(), ParsedOptions::default());
        assert_eq!(arguments, words("-f"));
        let mut arguments = words("- a");
        format.parse(&mut arguments).unwrap();
        assert_eq!(arguments, words("- a"));
    }

    #[test]
    fn wrong_command_lines_are_reported_in_hadoops_words() {
        let rejected = |text| {
            let format = Format::new(1, 2, &["f"]);
            format.parse(&mut words(text)).unwrap_err().text().to_owned()
        };
        assert_eq!(rejected("-x a"), "Illegal option -x");
        assert_eq!(rejected("-f"), "Not enough arguments: expected 1 but got 0");
        assert_eq!(rejected("a b c"), "Too many arguments: expected 2 but got 3");
    }
}
