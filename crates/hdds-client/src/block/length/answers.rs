//! Derives the length of a block from the answers of its replicas. No other code decides that, and this module does no I/O.

use super::{BlockLength, Replicas};

/// A summary of the answers that have arrived so far.
#[derive(Clone, Copy, Debug)]
pub(super) struct Answers {
    replicas: usize,
    /// The number of replicas that have reported their length, or that they lack the block.
    answered: usize,
    failed: usize,
    longest: Option<BlockLength>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Length {
    /// The length is known. It is `None` if nothing was committed to the block.
    Known(Option<BlockLength>),
    /// A replica that has not answered may be longer.
    Unknown,
}

/// How long the replicas that have not answered are worth waiting for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Wait {
    No,
    /// A majority has answered, so any further data on the other replicas was never acknowledged.
    Briefly,
    /// The minority that has answered may lack acknowledged data. A reader accepts its length only once the other datanodes are lost.
    WhileAlive,
    ToTheEnd,
}

impl Answers {
    pub fn of(replicas: usize) -> Self {
        Self { replicas, answered: 0, failed: 0, longest: None }
    }

    pub fn add<E>(&mut self, answer: &Result<Option<BlockLength>, E>) {
        match answer {
            Ok(length) => {
                (self.answered, self.longest) = (self.answered + 1, self.longest.max(*length))
            }
            Err(_) => self.failed += 1,
        }
    }

    fn is_majority(&self, count: usize) -> bool {
        count > self.replicas / 2
    }

    pub fn length(&self, needed: Replicas) -> Length {
        let is_known = self.answered == self.replicas
            || match needed {
                Replicas::All => false,
                Replicas::Majority => self.is_majority(self.answered),
                Replicas::Reachable | Replicas::Any => self.longest.is_some(),
            };
        if is_known { Length::Known(self.longest) } else { Length::Unknown }
    }

    pub fn wait(&self, needed: Replicas) -> Wait {
        match (self.length(needed), needed) {
            _ if self.answered + self.failed == self.replicas => Wait::No,
            (Length::Known(_), Replicas::Any) => Wait::No,
            (Length::Known(_), _) if self.is_majority(self.answered) => Wait::Briefly,
            (Length::Known(_), _) => Wait::WhileAlive,
            (_, Replicas::Majority) if !self.is_majority(self.replicas - self.failed) => Wait::No,
            (Length::Unknown, _) => Wait::ToTheEnd,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ACKNOWLEDGED: u64 = 2;

    /// Every combination of answers from three replicas, of which a majority has the acknowledged bytes.
    fn all_cases() -> impl Iterator<Item = Answers> {
        let digits = |number: u64, base: u64| [0, 1, 2].map(|at| number / base.pow(at) % base);
        let lengths = (0..4_u64.pow(3)).map(move |it| digits(it, 4));
        let lengths = lengths
            .filter(|lengths| lengths.iter().filter(|bytes| **bytes >= ACKNOWLEDGED).count() > 1);
        lengths.flat_map(move |lengths| {
            (0..3_u64.pow(3)).map(move |outcomes| {
                let mut answers = Answers::of(3);
                for (bytes, outcome) in lengths.into_iter().zip(digits(outcomes, 3)) {
                    match outcome {
                        0 => answers.add::<()>(&Ok(
                            (bytes > 0).then_some(BlockLength { bytes, bcsid: bytes })
                        )),
                        1 => answers.add(&Err(())),
                        _ => {}
                    }
                }
                answers
            })
        })
    }

    fn is_whole(length: Length) -> bool {
        matches!(length, Length::Known(Some(it)) if it.bytes >= ACKNOWLEDGED)
    }

    #[test]
    fn a_length_for_a_recovery_has_every_acknowledged_byte_or_is_unknown() {
        for answers in all_cases() {
            for (needed, count) in [(Replicas::Majority, 2), (Replicas::All, 3)] {
                let length = answers.length(needed);
                let is_right = match answers.answered >= count {
                    true => is_whole(length),
                    false => length == Length::Unknown,
                };
                assert!(is_right, "{length:?} for {needed:?} of {answers:?}");
            }
        }
    }

    #[test]
    fn a_reader_takes_a_shorter_length_only_if_the_other_replicas_are_gone() {
        for answers in all_cases() {
            let length = answers.length(Replicas::Reachable);
            if answers.wait(Replicas::Reachable) == Wait::Briefly {
                assert!(is_whole(length), "{answers:?}");
            }
            assert_ne!(length, Length::Known(None), "{answers:?}");
        }
    }

    #[test]
    fn one_complete_replica_is_enough_unless_it_has_lost_the_block() {
        let (mut answers, length) = (Answers::of(3), BlockLength { bytes: 3, bcsid: 3 });
        answers.add::<()>(&Ok(None));
        assert_eq!(answers.wait(Replicas::Any), Wait::ToTheEnd);
        answers.add::<()>(&Ok(Some(length)));
        assert_eq!(answers.wait(Replicas::Any), Wait::No);
        assert_eq!(answers.length(Replicas::Any), Length::Known(Some(length)));
    }

    #[test]
    fn nobody_stops_waiting_while_an_answer_could_make_the_length_known() {
        for answers in all_cases() {
            for needed in [Replicas::All, Replicas::Majority, Replicas::Reachable, Replicas::Any] {
                let mut best = answers;
                for _ in answers.answered + answers.failed..3 {
                    best.add::<()>(&Ok(Some(BlockLength { bytes: 3, bcsid: 3 })));
                }
                if answers.length(needed) == Length::Unknown && answers.wait(needed) == Wait::No {
                    assert_eq!(best.length(needed), Length::Unknown, "{needed:?} of {answers:?}");
                }
            }
        }
    }
}
