//! `/api/v1/openapi.json`: the table of routes as OpenAPI 3.1. The schemas come from the types of the requests and answers.

use hyper::Method;
use raftmq_broker_core::admin::views::values::{Big, Schemas, Shape, object};
use serde_json::{Value, json};

use super::{BASE, ROUTES, Route};
use crate::asked::List;
use crate::cluster::{Overview, SetView};

pub const JSON: &str = "application/json";

/// The description of all routes.
pub fn openapi() -> Value {
    let mut schemas = Schemas::new();
    let mut paths = serde_json::Map::new();
    for route in ROUTES {
        let path = paths.entry(route.path).or_insert_with(|| json!({}));
        path[route.method.as_str().to_lowercase()] = operation(route, &mut schemas);
    }
    paths.insert("/events".to_owned(), json!({"get": events(&mut schemas)}));
    let text = json!({"type": "string"});
    let error = json!({
        "type": "object",
        "properties": {"error": {
            "type": "object",
            "properties": {"code": text, "message": text, "next": text},
            "required": ["code", "message", "next"]
        }},
        "required": ["error"]
    });
    schemas.insert("Error".to_owned(), error);
    let session = "The cookie that POST /login sets. Its name ends with the port of the console.";
    json!({
        "openapi": "3.1.0",
        "info": {"title": "RaftMQ", "version": "1"},
        "servers": [{"url": BASE}],
        // The last one is for a cluster without authenticationEnabled.
        "security": [{"basic": []}, {"session": []}, {}],
        "paths": paths,
        "components": {
            "schemas": schemas,
            "securitySchemes": {
                "basic": {"type": "http", "scheme": "basic", "description": "A user of the cluster."},
                "session": {"type": "apiKey", "in": "cookie", "name": "raftmq-8088", "description": session}
            }
        }
    })
}

fn operation(route: &Route, schemas: &mut Schemas) -> Value {
    let mut answer = (route.answer)(schemas);
    if route.parameters.iter().any(|(name, _)| *name == "preview") {
        answer = json!({"anyOf": [answer, (route.preview)(schemas)]});
    }
    if route.content_type == "application/octet-stream" {
        answer["format"] = "binary".into();
    }
    let mut operation = json!({
        "operationId": operation_id(&route.method, route.path),
        "tags": [route.path.split('/').nth(1)],
        "summary": route.does,
        "parameters": parameters(route, schemas),
        "responses": responses(route.content_type, answer, route.creates),
    });
    if let Some(body) = route.body {
        let schema = body(schemas);
        // No body counts as `{}`.
        let required = schema["required"] != json!([]);
        operation["requestBody"] =
            json!({"required": required, "content": {JSON: {"schema": schema}}});
    }
    if route.is_open {
        operation["security"] = json!([{}, {"basic": []}, {"session": []}]);
    }
    operation
}

fn events(schemas: &mut Schemas) -> Value {
    let overview = ("overview", Overview::shape as fn(&mut Schemas) -> Value);
    let live = object(
        schemas,
        "Live",
        None,
        &[overview, ("sets", List::<SetView>::shape)],
    );
    json!({
        "operationId": operation_id(&Method::GET, "/events"),
        "tags": ["events"],
        "summary": "Server-sent events: each second one named live, whose data is a Live in JSON.",
        "parameters": [],
        "responses": responses("text/event-stream", json!({"type": "string", "contentSchema": live}), false),
    })
}

/// `getTopicsByTopic` for `GET /topics/{topic}`. It changes only with the route, so generated clients keep their names.
fn operation_id(method: &Method, path: &str) -> String {
    let mut id = method.as_str().to_lowercase();
    for part in path.split('/') {
        if part.starts_with('{') {
            id.push_str("By");
        }
        let mut letters = part.chars().filter(char::is_ascii_alphanumeric);
        id.extend(letters.next().map(|first| first.to_ascii_uppercase()));
        id.extend(letters);
    }
    id
}

fn responses(content_type: &str, answer: Value, creates: bool) -> Value {
    let error = |description: &str| {
        let schema = json!({"$ref": "#/components/schemas/Error"});
        json!({"description": description, "content": {JSON: {"schema": schema}}})
    };
    let mut responses = json!({
        "200": {"description": "Success.", "content": {content_type: {"schema": answer}}},
        "400": error("The request is not valid."),
        "401": error("There is no user, or the password is wrong."),
        "403": error("The user has no permission."),
        "404": error("Something that the request names does not exist."),
        "409": error("The broker refuses the request."),
        "429": error("Too many requests."),
        "503": error("A set has no leader. Nothing was changed."),
        "504": error("A set did not respond in time. A change may have been made."),
        "default": error("Another error."),
    });
    if creates {
        responses["412"] = error("It exists, and the request has If-None-Match.");
    }
    responses
}

fn parameters(route: &Route, schemas: &mut Schemas) -> Vec<Value> {
    let parts = route.path.split('/');
    let names = parts.filter_map(|part| part.strip_prefix('{')?.strip_suffix('}'));
    let in_path = names.map(|name| {
        let schema = match name {
            "position" => Big::shape(schemas),
            _ => json!({"type": "string", "minLength": 1}),
        };
        json!({"name": name, "in": "path", "required": true, "schema": schema})
    });
    let mut all: Vec<Value> = in_path.collect();
    all.extend(route.parameters.iter().map(|(name, meaning)| {
        let (required, schema) = (route.required.contains(name), query_schema(name, meaning));
        json!({"name": name, "in": "query", "description": meaning, "required": required, "schema": schema})
    }));
    if route.method != Method::GET {
        all.push(json!({
            "name": "X-RaftMQ", "in": "header", "required": true,
            "description": "Protects against requests of other sites. Any value will do.",
            "schema": {"type": "string", "default": "1"}
        }));
    }
    if route.creates {
        all.push(json!({
            "name": "If-None-Match", "in": "header", "description": "*: only create it.",
            "schema": {"type": "string", "examples": ["*"]}
        }));
    }
    all
}

/// The type of a query parameter. The meaning of a flag begins with `true:`, and that of a choice is `one, two or three`.
fn query_schema(name: &str, meaning: &str) -> Value {
    let choices: Vec<&str> = meaning
        .split(", ")
        .flat_map(|part| part.split(" or "))
        .collect();
    let is_word = |choice: &&str| choice.bytes().all(|b| b.is_ascii_alphabetic());
    match (name, meaning) {
        _ if meaning.starts_with("true:") => json!({"type": "boolean"}),
        ("offset" | "limit", _) => json!({"type": "integer", "minimum": 0}),
        ("queue", _) => json!({"type": "integer", "format": "int32"}),
        (_, "ms since 1970" | "an offset") => json!({"type": "integer", "format": "int64"}),
        _ if choices.len() > 1 && choices.iter().all(is_word) => {
            json!({"type": "string", "enum": choices})
        }
        _ => json!({"type": "string"}),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// A program that is made from the description must reach every route and understand its answer.
    #[test]
    fn the_description_has_every_route() {
        let described = openapi();
        let paths = described["paths"].as_object().unwrap().values();
        let operations = paths.flat_map(|path| path.as_object().unwrap().values());
        let ids: BTreeSet<&str> = operations
            .map(|operation| operation["operationId"].as_str().unwrap())
            .collect();
        assert_eq!(ids.len(), ROUTES.len() + 1, "two routes are the same");
        assert!(ids.contains("getEvents") && ids.contains("postDeadByGroupResend"));
        // Every reference leads to a schema that is there.
        let text = described.to_string();
        let schemas = described["components"]["schemas"].as_object().unwrap();
        for part in text.split("#/components/schemas/").skip(1) {
            let name = part.split('"').next().unwrap();
            assert!(schemas.get(name).is_some_and(Value::is_object), "{name}");
        }
    }

    #[test]
    fn fields_have_their_names_in_json() {
        let described = openapi();
        for name in ["TopicRow", "UserView"] {
            let properties = &described["components"]["schemas"][name]["properties"];
            assert!(properties["type"].is_object(), "{name}: {properties}");
        }
        let body = &described["paths"]["/topics/{topic}"]["put"]["requestBody"];
        let properties = &body["content"][JSON]["schema"]["properties"];
        assert!(properties["type"].is_object() && properties["readQueues"].is_object());
    }

    #[test]
    fn parameters_have_types() {
        let described = openapi();
        let parameter = |path: &str, name: &str| {
            let all = described["paths"][path]["get"]["parameters"].as_array();
            all.unwrap().iter().find(|one| one["name"] == name).unwrap()
        };
        for (path, name, wanted) in [
            ("/topics", "desc", "boolean"),
            ("/topics", "limit", "integer"),
            ("/messages", "from", "integer"),
            ("/may", "from", "string"),
        ] {
            assert_eq!(parameter(path, name)["schema"]["type"], wanted, "{name}");
        }
        let sort = &parameter("/dead", "sort")["schema"]["enum"];
        assert_eq!(*sort, json!(["messages", "group"]));
        assert!(parameter("/producers", "q")["schema"]["enum"].is_null());
        assert_eq!(parameter("/may", "user")["required"], true);
    }
}
