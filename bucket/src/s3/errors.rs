//! Turns the errors of `object_store` into ours.
//!
//! Its texts include the body of the response, in which S3 repeats the access key and the session token. So only the status and
//! the error code are kept. They are taken from the text, because the type that holds them is not public.

use std::error::Error;

use crate::api::BucketError;

/// The status of the response follows this in the text.
const BEFORE_STATUS: &str = "status code: ";
/// The path of a token file that cannot be read follows this.
const BEFORE_TOKEN_FILE: &str = "Failed to read token file ";
/// S3's error codes are shorter.
const LONGEST_CODE: usize = 64;

/// Returns the innermost cause, such as "Connection refused".
pub(super) fn first_cause<'a>(mut error: &'a (dyn Error + 'static)) -> &'a (dyn Error + 'static) {
    while let Some(cause) = error.source() {
        error = cause;
    }
    error
}

/// Lets one of our errors pass through `object_store`. [`convert`] takes it out again.
pub(super) fn wrap(error: BucketError) -> object_store::Error {
    object_store::Error::Generic {
        store: "S3",
        source: Box::new(error),
    }
}

/// Converts the error of a request to the bucket. `place` names the bucket, and `name` the object of the request.
pub(super) fn convert(error: &object_store::Error, place: &str, name: &str) -> BucketError {
    if let Some(own) = first_cause(error).downcast_ref::<BucketError>() {
        return own.clone();
    }
    match status_and_code(&error.to_string()) {
        // Another 404 comes from a missing bucket, or from a server that is no S3. It says nothing about the object.
        (_, Some("NoSuchKey")) => BucketError::NotFound(name.to_owned()),
        (Some("416"), _) => BucketError::WrongSize(name.to_owned()),
        _ => failure(error, &format!("a request for {place}")),
    }
}

/// Converts the error of a request for a role's keys. It says nothing about any object. `place` names the service.
pub(super) fn of_role(error: &object_store::Error, place: &str) -> BucketError {
    let cause = first_cause(error).to_string();
    match cause.strip_prefix(BEFORE_TOKEN_FILE) {
        Some(why) => BucketError::Unavailable(format!(
            "cannot read the role's token from tieredStoreCredentialsFile {why}"
        )),
        None => failure(error, &format!("a request for the role's keys to {place}")),
    }
}

fn status_and_code(text: &str) -> (Option<&str>, Option<&str>) {
    let status = text
        .split_once(BEFORE_STATUS)
        .and_then(|(_, rest)| rest.get(..3));
    let code = text
        .split_once("<Code>")
        .and_then(|(_, rest)| rest.split_once('<'));
    let is_code =
        |code: &&str| code.len() <= LONGEST_CODE && code.bytes().all(|b| b.is_ascii_alphanumeric());
    (status, code.map(|(code, _)| code).filter(is_code))
}

fn failure(error: &object_store::Error, request: &str) -> BucketError {
    let text = error.to_string();
    let (status, code) = status_and_code(&text);
    if status.is_none() && code.is_none() && !text.contains("error response") {
        let cause = first_cause(error).to_string();
        return BucketError::Unavailable(format!(
            "{request} has failed: {cause}{}",
            advice(&cause)
        ));
    }
    let response = [status, code]
        .into_iter()
        .flatten()
        .collect::<Vec<_>>()
        .join(" ");
    let failed = format!("{request} got the response {response}{}", advice(&text));
    match (status, code) {
        (Some("401" | "403"), _) | (_, Some("ExpiredToken" | "InvalidToken")) => {
            BucketError::Denied(failed)
        }
        _ => BucketError::Unavailable(failed),
    }
}

/// Returns the end of an error whose status and code do not show the remedy, or else nothing.
fn advice(text: &str) -> &'static str {
    let text = text.to_ascii_lowercase();
    if text.contains("pathstyledomainforbidden") || text.contains("secondleveldomainforbidden") {
        // These are the codes of Tencent's COS and of Alibaba's OSS.
        " (this server needs tieredStoreAddressStyle=virtual)"
    } else if text.contains("content-md5") {
        // The code of this refusal is only InvalidRequest, but its message names the header.
        " (the bucket demands a checksum, as with Object Lock: it needs tieredStoreChecksumEnable=true)"
    } else if text.contains("causedasendentity") {
        " (the server's own certificate has CA:TRUE: give it one with CA:FALSE)"
    } else {
        ""
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn generic(source: impl Into<Box<dyn Error + Send + Sync>>) -> object_store::Error {
        object_store::Error::Generic {
            store: "S3",
            source: source.into(),
        }
    }

    #[test]
    fn a_certificate_of_an_authority_at_the_server_is_explained() {
        let refusal = "invalid peer certificate: Other(OtherError(CaUsedAsEndEntity))";
        let text = convert(&generic(refusal), "the bucket", "a").to_string();
        assert!(
            text.contains(refusal) && text.contains("CA:FALSE"),
            "{text}"
        );
    }

    #[test]
    fn no_response_of_a_role_service_says_that_an_object_is_lost() {
        for response in ["404 Not Found: <Code>NoSuchKey</Code>", "416"] {
            let error = of_role(&generic(format!("{BEFORE_STATUS}{response}")), "it");
            let error = convert(&wrap(error), "the bucket", "a");
            assert!(matches!(error, BucketError::Unavailable(_)), "{error}");
        }
    }
}
