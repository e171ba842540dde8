//! Compiles JSON Schema documents into a graph: finds their subschemas and identifiers, then resolves each `$ref`.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ptr;

use percent_encoding::percent_decode_str;
use url::Url;

use super::graph::{ALL, ANYTHING, Graph, Id, NOTHING, NUMBER, Node, STRING};
use super::keywords::{DRAFT_4, Drafts, EVERY, declared_draft};
use super::text::{Json, path};
use crate::language::common::Invalid;

const NODE_COUNT_MAX: usize = 50_000;
/// The work limit for compiling a schema. A graph can be much larger than its text, because each resolved URI repeats its
/// base and a JSON pointer can lead into an `enum`.
const STEPS_MAX: usize = 600_000;

pub(super) fn compile(root: &Json, references: &[(&str, Json)]) -> Result<Graph, Invalid> {
    let mut compiler = Compiler { nodes: vec![Node::of(ALL), Node::of(0)], ..Compiler::default() };
    let base = Url::parse("registry:///").map_err(Invalid::new)?;
    let root = compiler.document("", root, &base)?;
    for (name, json) in references {
        compiler.document(name, json, &base)?;
    }
    while let Some((id, target, scope)) = compiler.links.pop() {
        let part = compiler.resolve(target, scope)?.ok_or_else(|| {
            Invalid::new(format!("the $ref '{target}' is in neither the schema nor its references"))
        })?;
        compiler.nodes[id].add_part(part);
    }
    let rivals = compiler.dynamic_anchors.into_values().filter(|ids| 1 < ids.len());
    let mut graph =
        Graph { nodes: compiler.nodes, root, rival_anchors: rivals.flatten().collect() };
    graph.settle()?;
    Ok(graph)
}

#[derive(Clone, Copy)]
pub(super) struct Scope {
    pub drafts: Drafts,
    resource: usize,
}

/// A schema resource: a document, or a subschema with its own `$id` URI.
struct Resource<'a> {
    address: Url,
    json: &'a Json,
}

#[derive(Default)]
pub(super) struct Compiler<'a> {
    /// Each unresolved `$ref`: the node that contains it, its target and its scope.
    pub links: Vec<(Id, &'a str, Scope)>,
    pub path: Vec<Cow<'a, str>>,
    /// The referenced document or `$ref` target to which `path` is relative, for error messages.
    origin: &'a str,
    nodes: Vec<Node>,
    compiled: BTreeMap<*const Json, Id>,
    resources: Vec<Resource<'a>>,
    /// The scope of each resource, by URI and by reference name. Schema generators emit duplicate identifiers; the first
    /// one wins.
    scopes: BTreeMap<String, Scope>,
    anchors: BTreeMap<(usize, &'a str), Id>,
    dynamic_anchors: BTreeMap<&'a str, Vec<Id>>,
    steps: usize,
}

impl<'a> Compiler<'a> {
    pub(super) fn schema(&mut self, json: &'a Json, scope: Scope) -> Result<Id, Invalid> {
        let members = match json {
            Json::Bool(true) => return Ok(ANYTHING),
            Json::Bool(false) => return Ok(NOTHING),
            Json::Object(members) => members,
            _ => return Err(self.must_be("a schema: an object, true or false")),
        };
        if let Some(&id) = self.compiled.get(&ptr::from_ref(json)) {
            return Ok(id);
        }
        let id = self.add(Node::of(ALL))?;
        self.compiled.insert(json, id);
        let scope = self.identify(id, json, scope)?;
        let is_bytes = json.text_of("connect.type") == Some("bytes");
        self.nodes[id] = Node {
            has_default: json.get("default").is_some(),
            connect_bytes: if is_bytes { STRING | NUMBER } else { 0 },
            ..self.keywords(id, members, scope)?
        };
        Ok(id)
    }

    pub(super) fn add(&mut self, node: Node) -> Result<Id, Invalid> {
        if NODE_COUNT_MAX < self.nodes.len() {
            return Err(Invalid::new(format!("more than {NODE_COUNT_MAX} subschemas")));
        }
        self.nodes.push(node);
        Ok(self.nodes.len() - 1)
    }

    pub(super) fn spend(&mut self, steps: usize) -> Result<(), Invalid> {
        self.steps += steps;
        if STEPS_MAX < self.steps {
            return Err(Invalid::new("too large once each $id and $ref is resolved"));
        }
        Ok(())
    }

    pub(super) fn must_be(&self, demand: &str) -> Invalid {
        let path = path(&self.path);
        let path = if self.origin.contains('#') { &path[1..] } else { &path };
        Invalid::new(format!("{}{path} must be {demand}", self.origin))
    }

    fn document(&mut self, name: &'a str, json: &'a Json, base: &Url) -> Result<Id, Invalid> {
        self.origin = name;
        let address = base.join(&plain(name)).unwrap_or_else(|_| base.clone());
        let scope = self.add_resource(address, json, EVERY);
        self.scopes.entry(split_fragment(name).0.to_owned()).or_insert(scope);
        self.schema(json, scope)
    }

    fn add_resource(&mut self, address: Url, json: &'a Json, drafts: Drafts) -> Scope {
        let scope = Scope {
            drafts: declared_draft(json).unwrap_or(drafts),
            resource: self.resources.len(),
        };
        self.scopes.entry(address.to_string()).or_insert(scope);
        self.resources.push(Resource { address, json });
        scope
    }

    /// Registers the `$id` and the anchors of a subschema, and returns the scope that applies inside it.
    fn identify(&mut self, id: Id, json: &'a Json, mut scope: Scope) -> Result<Scope, Invalid> {
        let identifier = json.text_of(if scope.drafts == DRAFT_4 { "id" } else { "$id" });
        let (address, fragment) = split_fragment(identifier.unwrap_or_default());
        if let Some(address) = self.join(address, scope)? {
            let resource = &mut self.resources[scope.resource];
            if ptr::eq(resource.json, json) {
                self.scopes.entry(address.to_string()).or_insert(scope);
                resource.address = address;
            } else if resource.address != address {
                scope = self.add_resource(address, json, scope.drafts);
            }
        }
        let is_recursive = matches!(json.get("$recursiveAnchor"), Some(Json::Bool(true)));
        let dynamic = json.text_of("$dynamicAnchor").or(is_recursive.then_some(""));
        if let Some(name) = dynamic {
            self.dynamic_anchors.entry(name).or_default().push(id);
        }
        for name in [Some(fragment), json.text_of("$anchor"), dynamic].into_iter().flatten() {
            self.anchors.entry((scope.resource, name)).or_insert(id);
        }
        Ok(scope)
    }

    fn join(&mut self, address: &str, scope: Scope) -> Result<Option<Url>, Invalid> {
        const SIZE_MAX: usize = 4096;
        if address.is_empty() {
            return Ok(None);
        }
        let size = self.resources[scope.resource].address.as_str().len() + address.len();
        if SIZE_MAX < size {
            return Err(Invalid::new(format!(
                "a $id or $ref is longer than {SIZE_MAX} bytes with its base"
            )));
        }
        self.spend(size / 8)?;
        Ok(self.resources[scope.resource].address.join(&plain(address)).ok())
    }

    fn resolve(&mut self, target: &'a str, mut scope: Scope) -> Result<Option<Id>, Invalid> {
        let (address, fragment) = split_fragment(target);
        if !address.is_empty() {
            let known = self.join(address, scope)?.and_then(|it| self.scopes.get(it.as_str()));
            let Some(known) = known.or_else(|| self.scopes.get(address)) else { return Ok(None) };
            scope = *known;
        }
        let fragment = percent_decode_str(fragment).decode_utf8_lossy().into_owned();
        if !fragment.is_empty() && !fragment.starts_with('/') {
            return Ok(self.anchors.get(&(scope.resource, &fragment)).copied());
        }
        // A pointer may lead below an unknown keyword, where nothing has been checked yet.
        self.origin = target;
        let json = self.resources[scope.resource].json.pointer(&fragment);
        json.map(|json| self.schema(json, scope)).transpose()
    }
}

fn split_fragment(uri: &str) -> (&str, &str) {
    uri.split_once('#').unwrap_or((uri, ""))
}

/// Rewrites a URI to ASCII, with `~` in place of `%` as the escape character, because `url` is built without support for
/// international host names. The result is only used as a lookup key.
fn plain(address: &str) -> String {
    let escape = |byte: u8| match byte {
        b'%' => "~".to_owned(),
        b' ' | 0x80.. => format!("~{byte:02X}"),
        _ => char::from(byte).to_string(),
    };
    address.bytes().map(escape).collect()
}
