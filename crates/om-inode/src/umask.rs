//! The permission bits that a new file or directory does not get.

use std::fmt;

use crate::Creation;

/// A value of [`Umask::SETTING`]. It is displayed in octal.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Umask(u32);

impl Default for Umask {
    fn default() -> Self {
        Self(0o022)
    }
}

impl Umask {
    /// Hadoop's configuration key.
    pub const SETTING: &str = "fs.permissions.umask-mode";
    /// What [`Self::parse`] accepts, for error messages.
    pub const FORMS: &str = "a umask such as 027 or u=rwx,g=rx,o=";

    /// Takes the lowest nine bits.
    pub fn from_bits(bits: u32) -> Self {
        Self(bits & 0o777)
    }

    /// The inverse of [`Self::from_bits`].
    pub fn bits(self) -> u32 {
        self.0
    }

    /// Reads an octal mask, or a symbolic list of the bits that remain.
    pub fn parse(text: &str) -> Option<Self> {
        if text.starts_with(|it: char| it.is_ascii_digit()) {
            return u32::from_str_radix(text, 8).ok().filter(|it| *it <= 0o777).map(Self);
        }
        let bits_of = |letters: &str, known: &[(char, u32)]| {
            letters.chars().try_fold(0, |bits, letter| {
                Some(bits | known.iter().find(|(known, _)| *known == letter)?.1)
            })
        };
        let mut remaining = 0;
        for clause in text.split(',').map(str::trim) {
            let (classes, rest) = clause.split_at(clause.find(['=', '+', '-'])?);
            let classes = if classes.is_empty() { "a" } else { classes };
            let classes =
                bits_of(classes, &[('u', 0o700), ('g', 0o070), ('o', 0o007), ('a', 0o777)])?;
            let named = classes & bits_of(&rest[1..], &[('r', 0o444), ('w', 0o222), ('x', 0o111)])?;
            remaining = match &rest[..1] {
                "=" => remaining & !classes | named,
                "+" => remaining | named,
                _ => remaining & !named,
            };
        }
        Some(Self::from_bits(!remaining))
    }

    /// The mode of a new inode whose client specifies none. The unmasked mode is included, because a default ACL replaces the umask.
    pub fn creation(self, is_directory: bool) -> Creation {
        let mode = if is_directory { 0o777 } else { 0o666 };
        Creation { mode: mode & !self.0, unmasked_mode: Some(mode), creates_parents: true }
    }
}

impl fmt::Display for Umask {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:03o}", self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_umask_is_octal_or_names_the_bits_that_remain() {
        for text in ["027", "0027", "27", "u=rwx,g=rx,o=", "a+rx, u+w, o-rx"] {
            assert_eq!(Umask::parse(text), Some(Umask(0o027)), "{text}");
        }
        for text in ["", "8", "1777", "rwx", "u=rwé", "x=r", "u=r,"] {
            assert_eq!(Umask::parse(text), None, "{text}");
        }
    }
}
