//! Why checkers could not decide, in sentences.

use serde_json::Value;

use crate::checker::verdict::Valid;

/// A sentence for each checker whose result is unknown. Checkers with the same reason share one.
pub fn undecided(results: &Value) -> Vec<String> {
    let mut all = Vec::new();
    if let Some(failure) = results["coverage"]["harness-failure"].as_str() {
        all.push(format!("The harness failed: {failure}."));
    }
    if let Some(why) = results["why"].as_str() {
        all.push(format!("The run could not be judged: {why}."));
    }
    if results["register-disagree"] == true {
        all.push("The two checkers of consumer offsets disagree.".to_owned());
    }
    let mut shared: Vec<(String, Vec<&str>)> = Vec::new();
    for (checker, verdict) in results.as_object().into_iter().flatten() {
        if verdict.get("valid?").is_none()
            || Valid::of_json(verdict.get("valid?")) != Valid::Unknown
        {
            continue;
        }
        for why in reasons(checker, verdict) {
            match shared.iter_mut().find(|(known, _)| *known == why) {
                Some((_, checkers)) => checkers.push(checker),
                None => shared.push((why, vec![checker])),
            }
        }
    }
    all.extend(
        shared
            .iter()
            .map(|(why, checkers)| format!("No verdict from {}: {why}.", checkers.join(", "))),
    );
    all
}

fn reasons(checker: &str, verdict: &Value) -> Vec<String> {
    if let Some(why) = verdict["why"].as_str() {
        return vec![why.to_owned()];
    }
    vec![match checker {
        "coverage" => return coverage(verdict),
        "recovery" => format!(
            "the first acknowledgement came {} ms after the last fault, and the limit is {} ms",
            verdict["first-ack-ms"], verdict["limit-ms"]
        ),
        "register" | "register-porcupine" => format!(
            "the search gave up on the consumer offsets {}",
            verdict["unknown-keys"]
        ),
        "retry" => format!(
            "the consumers had not finished {} messages",
            verdict["unfinished-count"]
        ),
        "cold" => "the consumers or the final reads read no message from the bucket".to_owned(),
        "other-sets" => "no send to another set was made while the disk was broken".to_owned(),
        "replicas" => "the logs have no entry in common".to_owned(),
        "log-linear" | "delay" | "duplicates" => "not every queue was read to its end".to_owned(),
        _ => "see the raw results".to_owned(),
    }]
}

fn coverage(verdict: &Value) -> Vec<String> {
    // The counts are incomplete then, and the failure has its own sentence.
    if verdict["harness-failure"].is_string() {
        return Vec::new();
    }
    let never = verdict["never-happened"].as_array().into_iter().flatten();
    let never = never.filter_map(Value::as_str);
    let mut all = Vec::from_iter(never.map(|fault| format!("the fault {fault} never took place")));
    let (acknowledged, least) = (&verdict["acknowledged-count"], &verdict["least"]);
    if acknowledged.as_u64() < least.as_u64() {
        all.push(format!(
            "{acknowledged} operations were acknowledged, and {least} are required"
        ));
    }
    all
}
