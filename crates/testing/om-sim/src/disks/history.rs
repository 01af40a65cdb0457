//! What the sectors of a disk may hold.

use std::ops::Range;

use anyhow::{Result, ensure};

use super::guest::Request;

pub const SECTOR: usize = 512;

/// For each sector, the number of the write that it holds; 0 for zeroes.
pub type Content = Vec<u32>;

pub fn bytes_of(version: u32, sectors: Range<usize>) -> Vec<u8> {
    let stamp = |at: usize| if version == 0 { 0 } else { u64::from(version) << 32 | at as u64 };
    Vec::from_iter(sectors.map(|at| stamp(at).to_be_bytes().repeat(SECTOR / 8))).concat()
}

/// Returns the version of each sector in a disk's bytes. A torn or misplaced sector gets a version that no write has.
pub fn content_of(disk: &[u8]) -> Content {
    let version = |(at, sector): (usize, &[u8])| {
        let version = sector.first_chunk().map_or(0, |it| u32::from_be_bytes(*it));
        if sector == bytes_of(version, at..at + 1) { version } else { u32::MAX }
    };
    disk.chunks(SECTOR).enumerate().map(version).collect()
}

/// The versions that each sector may have: the flushed one first, and the latest one last.
#[derive(Clone)]
pub struct History(Vec<Vec<u32>>);

impl History {
    pub fn of(content: &Content) -> Self {
        Self(content.iter().map(|version| vec![*version]).collect())
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn grow(&mut self, sectors: usize) {
        self.0.resize(sectors, vec![0]);
    }

    pub fn latest(&self) -> Content {
        self.0.iter().map(|versions| versions[versions.len() - 1]).collect()
    }

    /// Records that a request has been sent, from which moment it may take effect.
    pub fn begin(&mut self, request: &Request) {
        let (sectors, version) = match request {
            Request::Write(sectors, version) => (sectors, *version),
            Request::Trim(sectors) => (sectors, 0),
            _ => return,
        };
        self.0[sectors.clone()].iter_mut().for_each(|versions| versions.push(version));
    }

    pub fn end(&mut self, request: &Request) {
        if matches!(request, Request::Flush) {
            *self = Self::of(&self.latest());
        }
    }

    pub fn check(&self, found: &Content) -> Result<()> {
        ensure!(found.len() == self.len(), "there are {} sectors, not {}", found.len(), self.len());
        for (at, (allowed, found)) in self.0.iter().zip(found).enumerate() {
            ensure!(
                allowed.contains(found),
                "sector {at} has version {found}, not one of {allowed:?}"
            );
        }
        Ok(())
    }
}
