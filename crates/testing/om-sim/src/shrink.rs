//! Reduces a failing run to the steps that it needs.

use crate::run::{Report, replay};
use crate::step::{Setup, Step};

/// Returns a run that breaks the same rule, and from which no step can be removed.
pub fn shrink(mut best: Report) -> Report {
    let Some(rule) = best.violation.as_ref().map(|violation| violation.rule) else { return best };
    let failing = |setup, steps: &[Step]| {
        Some(replay(setup, steps))
            .filter(|run| run.violation.as_ref().is_some_and(|it| it.rule == rule))
    };
    best = failing(Setup { unit_bytes: 1, ..best.setup }, &best.steps).unwrap_or(best);
    let mut width = best.steps.len().div_ceil(4).max(1);
    loop {
        let before = best.steps.clone();
        for start in (0..before.len()).step_by(width).rev() {
            let mut steps = best.steps.clone();
            steps.drain(start.min(steps.len())..(start + width).min(steps.len()));
            best = failing(best.setup, &steps).unwrap_or(best);
        }
        for index in (0..best.steps.len()).filter(|_| width == 1) {
            if let Some(&Step::Begin(_, _, action)) = best.steps.get(index) {
                let mut steps = best.steps.clone();
                steps[index] = Step::Do(action);
                best = failing(best.setup, &steps).unwrap_or(best);
            }
        }
        if width == 1 && best.steps == before {
            return best;
        }
        width = width.div_ceil(2);
    }
}
