//! One question to several sets at once.

use std::sync::Arc;

use futures_util::future::join_all;

use super::asked::MissingSet;
use super::reply::Problem;
use super::sets::SetLine;

/// The answers of sets, and the problems of those that have none.
pub struct Told<T> {
    found: Vec<(Arc<SetLine>, T)>,
    problems: Vec<(Arc<SetLine>, Problem)>,
}

/// Answers with their sets, and the sets that gave none.
pub type Parts<T> = (Vec<(Arc<SetLine>, T)>, Vec<MissingSet>);

/// Asks all of them at once.
pub async fn ask_each<T, F>(lines: &[Arc<SetLine>], ask: impl Fn(Arc<SetLine>) -> F) -> Told<T>
where
    F: Future<Output = Result<T, Problem>>,
{
    let answers = join_all(lines.iter().map(|line| ask(line.clone()))).await;
    let (mut found, mut problems) = (Vec::new(), Vec::new());
    for (line, answer) in lines.iter().cloned().zip(answers) {
        match answer {
            Ok(answer) => found.push((line, answer)),
            Err(problem) => problems.push((line, problem)),
        }
    }
    Told { found, problems }
}

impl<T> Told<T> {
    /// A set with a problem is missing.
    pub fn parts(self) -> Parts<T> {
        let missing = self.problems.into_iter();
        let missing = missing.map(|(line, problem)| line.missing(problem));
        (self.found, missing.collect())
    }

    /// As [`Self::parts`], if no problem `ends` the whole request.
    ///
    /// # Errors
    /// The first problem that does.
    pub fn unless(mut self, ends: impl Fn(&Problem) -> bool) -> Result<Parts<T>, Problem> {
        match self.problems.iter().position(|(_, problem)| ends(problem)) {
            Some(nth) => Err(self.problems.swap_remove(nth).1),
            None => Ok(self.parts()),
        }
    }
}
