"""generate.py OUT ROOT.json [OTHER.json ...]: writes the checks that tests/released-api compiles.

The inputs are rustdoc's JSON of a crate, and of the crates whose items it re-exports. See tests/README.md.
"""

import json
import sys
from collections import defaultdict
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from syntax import Generics, Json, Syntax, UnnameableError, angled, foreign_path, tagged

FORMAT_VERSION = 61
# Programs cannot name these on stable Rust.
UNSTABLE_TRAITS = {"StructuralPartialEq", "TrivialClone"}
# Their associated types are not checked, because some are generic.
OPAQUE_TRAITS = {"RaftTypeConfig"}
AUTO_TRAITS = {"Send", "Sync", "Unpin"}
# The JSON does not say whether the future of an `async fn` is `Send`. List here those that are not, as `<TYPE>::name`.
NOT_SEND: set[str] = set()
# Programs may depend on these crates too. Only the items at their top are public; their modules are internal.
CLIENT_CRATES = {"kontiki_client"}
# Hidden methods and fields are `pub` only for Kontiki's other crates, and may change. These were released before that rule.
RELEASED_HIDDEN = {"<kontiki::quorum::Quorum>::halt", "<kontiki::quorum::Quorum>::open_on"}
PRELUDE = {
    *("Box", "Option", "String", "Vec", "Send", "Sync", "Unpin", "Sized", "Clone", "Copy", "Default", "Future"),
    *("Eq", "PartialEq", "Ord", "PartialOrd", "From", "Into", "Iterator", "IntoIterator", "Fn", "FnMut", "FnOnce"),
}
# An item's kind and the path of its definition, which are the same in the JSON of every crate.
Key = tuple[str, ...]


def is_hidden(item: Json) -> bool:
    return {"other": "#[doc(hidden)]"} in item["attrs"]


def is_promised(member: Json, path: str) -> bool:
    return not is_hidden(member) or path in RELEASED_HIDDEN


class Crate:
    """Writes the checks of the items that one crate defines."""

    def __init__(self, file: Path) -> None:
        document = json.loads(file.read_text())
        if document["format_version"] != FORMAT_VERSION:
            sys.exit(f"{file} has format {document['format_version']}; use Rust 1.100, which writes {FORMAT_VERSION}")
        self.index: dict[int, Json] = {int(key): it for key, it in document["index"].items()}
        self.keys: dict[int, Key] = {int(key): (it["kind"], *it["path"]) for key, it in document["paths"].items()}
        self.root = self.index[document["root"]]
        self.syntax = Syntax({})

    def items(self, ids: list[int]) -> list[Json]:
        return [self.index[it] for it in ids if it in self.index]

    def checks(self, item: Json, path: str) -> Iterator[str]:
        kind, it = tagged(item["inner"])
        if kind in ("function", "constant", "static"):
            yield member(self.syntax, Generics(), item, path)
        elif kind in ("struct", "enum", "type_alias", "trait"):
            generics = self.syntax.generics(it["generics"])
            name = path + angled(generics.names())
            if kind == "trait":
                yield from self.trait(it, name, generics)
            elif kind == "type_alias":
                yield generics.function(f"it: {name}", "", self.has_type(self.syntax, "&it", it["type"]))
            else:
                yield from self.shape(item, path, generics)

    def has_type(self, syntax: Syntax, value: str, expected: Json) -> str:
        try:
            return f"of({value}).is::<{syntax.type(expected)}>();"
        except UnnameableError as error:
            return f"/* {error} has no public path */"

    def arm(self, syntax: Syntax, item: Json, path: str) -> str:
        """A match arm for a struct or variant, which names each field and its type."""
        kind, it = tagged(tagged(item["inner"])[1]["kind"])
        is_open = "non_exhaustive" in item["attrs"]
        if it is None and not is_open:
            return f"{path} => {{}}"
        it = {"fields": it or [], "has_stripped_fields": None in (it or [])} if not isinstance(it, dict) else it
        shown = [field for field in self.items(it["fields"]) if not is_hidden(field)]
        is_open = is_open or it["has_stripped_fields"] or len(shown) < len(it["fields"])
        fields = {f"v{number}": field for number, field in enumerate(shown)}
        if kind == "tuple" and not is_open:
            pattern = f"({', '.join(fields)})"
        else:
            parts = [f"{field['name']}: {value}" for value, field in fields.items()] + [".."] * is_open
            pattern = f" {{ {', '.join(parts)} }}"
        types = [self.has_type(syntax, value, field["inner"]["struct_field"]) for value, field in fields.items()]
        return f"{path}{pattern} => {{ {' '.join(types)} }}"

    def shape(self, item: Json, path: str, generics: Generics) -> Iterator[str]:
        kind, it = tagged(item["inner"])
        syntax = replace(self.syntax, self_type=path + angled(generics.names()))
        if kind == "struct":
            arms = [self.arm(syntax, item, "It")]
        else:
            variants = self.items(it["variants"])
            arms = [f"\n    {self.arm(syntax, variant, 'It::' + variant['name'])}" for variant in variants]
            arms += ["\n    _ => {}"] * ("non_exhaustive" in item["attrs"] or not variants)
            for variant in variants:
                if number := variant["inner"]["variant"]["discriminant"]:
                    yield f"const _: [(); 1] = [(); ({path}::{variant['name']} as i128 == {number['value']}) as usize];"
        yield generics.function(f"it: &{syntax.self_type}", "", f"use {path} as It; match it {{{''.join(arms)}}}")

    def trait(self, trait: Json, name: str, generics: Generics) -> Iterator[str]:
        """Uses each item, and implements the required ones."""
        syntax = replace(self.syntax, self_type="This")
        user = generics + Generics(("This",), (f"This: {name}",))
        required = []
        for item in self.items(trait["items"]):
            kind, it = tagged(item["inner"])
            path = f"<This as {name}>::{item['name']}"
            if kind == "assoc_type":
                yield user.function(f"it: {path}", f"impl {syntax.bounds(it['bounds']) or 'Sized'}", "it")
                required.append(f"type {item['name']} = {path};")
                continue
            if is_promised(item, path):
                yield member(syntax, user, item, path)
            if kind == "assoc_const" and it["value"] is None:
                required.append(f"const {item['name']}: {self.syntax.type(it['type'])} = panic!();")
            elif kind == "function" and not it["has_body"]:
                required.append(self.stub(item["name"], it))
        if trait["is_dyn_compatible"] and not any(it.startswith("type ") for it in required):
            yield generics.function(f"_: &dyn {name}", "", "")
        if trait["bounds"]:
            yield user.function("it: This", f"impl {syntax.bounds(trait['bounds'])}", "it")
            user += Generics((), (f"Self: {self.syntax.bounds(trait['bounds'])}",))
        body = "".join(f"\n    {it}" for it in required)
        yield f"impl{user.declaration()} {name} for Implementor<This>{user.where()} {{{body}\n}}"

    def stub(self, name: str, function: Json) -> str:
        syntax, signature = self.syntax, function["sig"]
        inputs = ", ".join(f"{'self' if key == 'self' else '_'}: {syntax.type(it)}" for key, it in signature["inputs"])
        output = syntax.type(signature["output"]) if signature["output"] else ""
        bodies = {"impl Future": "std::future::pending()", "impl Iterator": "std::iter::empty()"}
        body = bodies.get(output.split("<")[0], "panic!()")
        text = syntax.generics(function["generics"]).function(inputs, output, body, name)
        return "async " * bool(function["header"]["is_async"]) + text

    def implementations(self) -> Iterator[tuple[str, str]]:
        """The checks of all `impl` blocks, each with the public path that it belongs to."""
        traits: dict[tuple[str, Generics], list[str]] = defaultdict(list)
        for block in (it["inner"]["impl"] for it in self.index.values() if "impl" in it["inner"]):
            if block["blanket_impl"] or block["is_negative"]:
                continue
            try:
                owner = self.syntax.type(block["for"])
            except UnnameableError:
                # Programs cannot name an internal type, so its impls are no part of the API.
                continue
            try:
                syntax = replace(self.syntax, self_type=owner)
                generics, items = syntax.generics(block["generics"]), self.items(block["items"])
                if not block["trait"]:
                    for it in items:
                        path = f"<{owner}>::{it['name']}"
                        if is_promised(it, path):
                            yield owner, member(syntax, generics, it, path)
                    continue
                name = block["trait"]["path"].split("::")[-1]
                if name in UNSTABLE_TRAITS or (block["is_synthetic"] and name not in AUTO_TRAITS):
                    continue
                if block["is_synthetic"]:
                    definition = tagged(self.index[block["for"]["resolved_path"]["id"]]["inner"])[1]
                    generics += Generics((), syntax.generics(definition["generics"]).predicates)
                types = {it["name"]: it["inner"]["assoc_type"]["type"] for it in items if "assoc_type" in it["inner"]}
                constraints = []
                for key, it in () if name in OPAQUE_TRAITS else types.items():
                    with suppress(UnnameableError):
                        constraints.append(f"{key} = {syntax.type(it)}")
                bound = syntax.path(block["trait"], *constraints)
                traits[owner, generics].append(bound)
            except UnnameableError as error:
                print(f"an impl is not checked, because {error} has no public path", file=sys.stderr)
        for (owner, generics), names in traits.items():
            bounds = " + ".join(sorted(names))
            named = generics + Generics(("'any",) * ("'_" in owner + bounds))
            yield owner, named.function(f"it: Box<{owner}>", f"Box<impl ?Sized + {bounds}>", "it").replace("'_", "'any")


def member(syntax: Syntax, outer: Generics, item: Json, path: str) -> str:
    """The check of a function or constant."""
    kind, it = tagged(item["inner"])
    try:
        if kind == "function":
            return forwarder(syntax, outer, it, path)
        return outer.function("", "", f"of(&{path}).is::<{syntax.type(it['type'])}>();")
    except UnnameableError as error:
        return outer.function("", "", f"let _ = {path}; /* {error} has no public path */")


def forwarder(syntax: Syntax, outer: Generics, function: Json, path: str) -> str:
    """A function with the released signature that calls the current one."""
    signature, header = function["sig"], function["header"]
    own = syntax.generics(function["generics"])
    generics = outer + own
    is_send = header["is_async"] and path not in NOT_SEND
    if is_send:
        generics += Generics((), tuple(f"{it}: Send + Sync" for it in generics.parameters if it.isidentifier()))
    inputs = [replace(syntax, extra_bounds=" + Send + Sync" * is_send).type(it) for _, it in signature["inputs"]]
    output = syntax.type(signature["output"]) if signature["output"] else ""
    # A free function has no `self` from which the result could borrow by default.
    if output and inputs and signature["inputs"][0][0] == "self" and inputs[0].startswith("&"):
        receiver = signature["inputs"][0][1]
        borrowing = replace(syntax, elided=receiver["borrowed_ref"]["lifetime"] or "'this")
        output = borrowing.type(signature["output"])
        if "'this" in output:
            generics += Generics(("'this",))
            inputs[0] = borrowing.type(receiver)
    if header["is_async"]:
        output = f"impl Future<Output = {output or '()'}>{' + Send' * is_send}"
    explicit = angled([it for it in own.names() if not it.startswith("'")])
    call = f"{path}{explicit and '::' + explicit}({', '.join(f'a{it}' for it in range(len(inputs)))})"
    text = generics.function(", ".join(f"a{number}: {it}" for number, it in enumerate(inputs)), output, call)
    return "const " * bool(header["is_const"]) + text


class Api:
    """Finds the public paths of the first crate, and of the client crates."""

    def __init__(self, crates: list[Crate]) -> None:
        self.crates = crates
        self.definitions = {
            key: (crate, crate.index[it]) for crate in crates for it, key in crate.keys.items() if it in crate.index
        }
        self.paths: dict[Key, list[str]] = defaultdict(list)
        self.walk(crates[0], crates[0].root, crates[0].root["name"])
        for paths in self.paths.values():
            paths.sort(key=lambda it: (it.count("::"), it))
        for crate in (it for it in crates if it.root["name"] in CLIENT_CRATES):
            for (name, kind), key in self.exports(crate, crate.root).items():
                if kind != "module":
                    self.paths[key].append(f"{crate.root['name']}::{name}")
        own = {crate.root["name"] for crate in crates}
        for crate in crates:
            for number, key in crate.keys.items():
                if key in self.paths:
                    crate.syntax.names[number] = self.paths[key][0]
                elif key[1] not in own and key[0] != "module":
                    path = foreign_path(list(key[1:]))
                    crate.syntax.names[number] = key[-1] if path.startswith("std::") and key[-1] in PRELUDE else path

    def exports(self, crate: Crate, module: Json) -> dict[tuple[str, str], Key]:
        """The items of a module by name and kind. Its own hide those of a glob."""
        named, globbed = {}, {}
        for item in crate.items(module["inner"]["module"]["items"]):
            kind, it = tagged(item["inner"])
            if kind == "use" and it["is_glob"]:
                local = crate.index.get(it["id"])
                globbed.update(self.exports(*((crate, local) if local else self.definitions[crate.keys[it["id"]]])))
            elif item["visibility"] == "public":
                target = it if kind == "use" else item
                key = crate.keys[target["id"]]
                named[target["name"], key[0]] = key
        return globbed | named

    def walk(self, crate: Crate, module: Json, path: str) -> None:
        for (name, kind), key in self.exports(crate, module).items():
            self.paths[key].append(f"{path}::{name}")
            if kind == "module" and key in self.definitions:
                self.walk(*self.definitions[key], f"{path}::{name}")

    def checks(self) -> Iterator[tuple[str, str]]:
        for key, paths in self.paths.items():
            yield paths[0], f"use {paths[0]};"
            yield from ((path, f"same!({path}, {paths[0]});") for path in paths[1:])
            if key in self.definitions:
                crate, item = self.definitions[key]
                yield from ((paths[0], check) for check in crate.checks(item, paths[0]))
        for crate in self.crates:
            yield from crate.implementations()


def main(out: Path, inputs: list[Path]) -> None:
    api = Api([Crate(it) for it in inputs])
    files = defaultdict(list)
    for path, check in sorted(set(api.checks())):
        crate, *rest = path.split("<")[0].split("::")
        other = crate if crate in CLIENT_CRATES else "foreign"
        files[rest[0] if crate == api.crates[0].root["name"] else other].append(check)
    out.mkdir(parents=True, exist_ok=True)
    for stale in out.glob("*.in"):
        stale.unlink()
    header = "// Generated by tests/api-check/generate.py. Do not edit.\n"
    for name, checks in files.items():
        (out / f"{name}.in").write_text(header + "\n".join(["checks! {", *checks, "}\n"]))
    (out / "all.in").write_text(header + "".join(f'include!("{name}.in");\n' for name in sorted(files)))


if __name__ == "__main__":
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    main(Path(sys.argv[1]), [Path(it) for it in sys.argv[2:]])
