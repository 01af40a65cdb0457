//! The Raft safety properties that the simulator checks after every event.

use std::collections::BTreeMap;

use prost::Message as _;
use ratis_proto::common::LogEntryProto;
use ratis_proto::common::log_entry_proto::LogEntryBody;

use super::disk::Entries;
use crate::types::TermIndex;

/// A 64-bit hash of an encoded log entry.
fn fingerprint(entry: &LogEntryProto) -> u64 {
    entry.encode_to_vec().iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3)
    })
}

/// The history of a simulation run, against which new events are checked.
#[derive(Default)]
pub(crate) struct Checks {
    leaders: BTreeMap<u64, usize>,
    /// Maps each written (index, term) to the entry's fingerprint and the previous entry's term.
    written: BTreeMap<(u64, u64), (u64, Option<u64>)>,
    /// Maps each applied index to the entry's term and fingerprint.
    pub(crate) applied: BTreeMap<u64, (u64, u64)>,
    /// Maps each applied call id to its log index.
    calls: BTreeMap<u64, u64>,
    /// Maps each call id that was acknowledged to a client to its log index.
    pub(crate) acknowledged_calls: BTreeMap<u64, u64>,
    /// The highest index that a client has seen, by a write or by a read.
    pub(crate) observed: Option<u64>,
}

impl Checks {
    /// Election safety: one leader per term. Returns whether it is a new one.
    pub(crate) fn leads(&mut self, node: usize, term: u64) -> Result<bool, String> {
        match self.leaders.insert(term, node) {
            Some(other) if other != node => {
                Err(format!("election safety: {other} and {node} both lead term {term}"))
            }
            other => Ok(other.is_none()),
        }
    }

    /// Leader completeness: a new leader has everything that was ever committed.
    pub(crate) fn is_complete(
        &self,
        node: usize,
        log: &Entries,
        snapshot: Option<TermIndex>,
    ) -> Result<(), String> {
        for (index, (term, content)) in &self.applied {
            let has = match log.get(*index) {
                Some(entry) => entry.term == *term && fingerprint(entry) == *content,
                None => *index < log.start || snapshot.is_some_and(|at| *index <= at.index),
            };
            if !has {
                return Err(format!(
                    "leader completeness: {node} leads without committed {index} of term {term}"
                ));
            }
        }
        Ok(())
    }

    /// Log matching: the same index and term mean the same entry and the same entries before it.
    pub(crate) fn written(
        &mut self,
        node: usize,
        before: Option<u64>,
        entry: &LogEntryProto,
    ) -> Result<(), String> {
        let key = (entry.index, entry.term);
        let new = (fingerprint(entry), before);
        match self.written.get(&key) {
            Some((content, _)) if *content != new.0 => {
                Err(format!("log matching: {node} writes another entry at {key:?}"))
            }
            Some((_, Some(term))) if before.is_some_and(|before| before != *term) => {
                Err(format!("log matching: {node} has another entry before {key:?}"))
            }
            Some((_, Some(_))) => Ok(()),
            _ => {
                self.written.insert(key, new);
                Ok(())
            }
        }
    }

    /// Checks that a recovered log holds only entries that were written, and the last one reported
    /// durable.
    pub(crate) fn recovers(
        &self,
        node: usize,
        log: &Entries,
        promised: Option<TermIndex>,
    ) -> Result<(), String> {
        for entry in &log.list {
            let known = self.written.get(&(entry.index, entry.term));
            if known.is_none_or(|(content, _)| *content != fingerprint(entry)) {
                return Err(format!(
                    "durability: the log of {node} has an entry at {} of term {} that nobody wrote",
                    entry.index, entry.term
                ));
            }
        }
        let Some(at) = promised else { return Ok(()) };
        let kept = at.index < log.start || log.get(at.index).is_some_and(|it| it.term == at.term);
        if kept {
            return Ok(());
        }
        Err(format!(
            "durability: {node} starts with {}..{} and without {at}, which was durable",
            log.start,
            log.next()
        ))
    }

    /// Checks exactly-once semantics: a call is applied at only one log index.
    fn applies_call(&mut self, entry: &LogEntryProto) -> Result<(), String> {
        let Some(LogEntryBody::StateMachineLogEntry(body)) = &entry.log_entry_body else {
            return Ok(());
        };
        match self.calls.insert(body.call_id, entry.index) {
            Some(before) if before != entry.index => Err(format!(
                "exactly once: call {} is applied at {before} and at {}",
                body.call_id, entry.index
            )),
            _ => Ok(()),
        }
    }

    /// Checks state machine safety: all nodes apply the same entry at a given index.
    pub(crate) fn applies(&mut self, node: usize, entry: &LogEntryProto) -> Result<(), String> {
        let new = (entry.term, fingerprint(entry));
        match self.applied.insert(entry.index, new) {
            Some(old) if old != new => Err(format!(
                "state machine safety: {node} applies term {} at {}, somebody applied term {}",
                entry.term, entry.index, old.0
            )),
            _ => self.applies_call(entry),
        }
    }

    /// Records that a client's call was acknowledged at log index `index`.
    pub(crate) fn acknowledges(&mut self, call: u64, index: u64) {
        self.acknowledged_calls.insert(call, index);
        self.observed = self.observed.max(Some(index));
    }

    /// A read is served at this index: no later read may return less.
    pub(crate) fn serves_read(&mut self, index: u64) {
        self.observed = self.observed.max(Some(index));
    }

    /// Linearizable reads: a read sees everything that was acknowledged or read before it began.
    pub(crate) fn reads(&self, floor: Option<u64>, index: u64) -> Result<(), String> {
        if floor > Some(index) {
            return Err(format!("linearizable reads: read at {index} misses {floor:?}"));
        }
        Ok(())
    }
}
