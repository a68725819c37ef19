//! Questions of administrators that one replica answers about its set. The console asks the replicas of all sets, and puts
//! their answers together.

use serde::Serialize;
use serde::de::DeserializeOwned;

/// Header fields of the request that carries a question: its name, and which replica answers.
pub const NAME: &str = "question";
pub const AT: &str = "at";
/// The value of [`AT`] for questions that only the leader answers well.
pub const LEADER: &str = "leader";

/// A question: its fields are the parameters. Both travel as JSON.
pub trait Question: Serialize + DeserializeOwned + Send + Sync + 'static {
    const NAME: &'static str;
    type Answer: Serialize + DeserializeOwned + Send + 'static;
}

/// Declares a question and its answer.
#[macro_export]
macro_rules! question {
    (
        $(#[$meta:meta])*
        $text:literal: $name:ident { $($(#[$field_meta:meta])* $field:ident: $type:ty),* $(,)? } -> $answer:ty
    ) => {
        $(#[$meta])*
        #[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
        #[serde(rename_all = "camelCase")]
        pub struct $name {
            $($(#[$field_meta])* pub $field: $type,)*
        }

        impl $crate::admin::views::question::Question for $name {
            const NAME: &'static str = $text;
            type Answer = $answer;
        }
    };
}
pub use question;
