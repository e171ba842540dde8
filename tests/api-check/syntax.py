"""Turns the types, bounds and generics of rustdoc's JSON back into Rust."""

from dataclasses import dataclass, replace
from typing import Any

Json = Any

# rustdoc gives the module that defines a foreign item, which is often private. Most items are exported as
# `std::MODULE::Name` or `CRATE::Name`; those below one of these modules are exported from it.
EXPORTING_MODULES = [
    "openraft::storage",
    "openraft::type_config::alias",
    "prometheus_client::registry",
    "serde::de",
    "tokio::net",
    "tokio::runtime",
    "tokio::sync::mpsc",
    "tokio::sync::oneshot",
    "tokio::sync::watch",
]


class UnnameableError(Exception):
    """The item has no public path."""


def tagged(value: Json) -> tuple[str, Json]:
    """The variant of a serialised enum, and its content."""
    return (value, None) if isinstance(value, str) else next(iter(value.items()))


def angled(parts: list[str]) -> str:
    return f"<{', '.join(parts)}>" if parts else ""


def foreign_path(parts: list[str]) -> str:
    crate = {"core": "std", "alloc": "std", "serde_core": "serde", "clap_builder": "clap"}.get(parts[0], parts[0])
    path = "::".join([crate, *parts[1:]])
    default = f"std::{parts[1]}" if crate == "std" else crate
    module = next((it for it in EXPORTING_MODULES if path.startswith(f"{it}::")), default)
    return f"{module}::{parts[-1]}"


@dataclass(frozen=True)
class Syntax:
    names: dict[int, str]
    self_type: str = "Self"
    # Replaces elided lifetimes.
    elided: str = ""
    # Added to each `impl Trait`.
    extra_bounds: str = ""

    def type(self, value: Json) -> str:
        kind, it = tagged(value)
        match kind:
            case "primitive":
                return "!" if it == "never" else str(it)
            case "generic":
                return self.self_type if it == "Self" else str(it)
            case "resolved_path":
                return self.path(it)
            case "tuple":
                return f"({', '.join(map(self.type, it))}{',' * (len(it) == 1)})"
            case "slice":
                return f"[{self.type(it)}]"
            case "array":
                return f"[{self.type(it['type'])}; {it['len']}]"
            case "borrowed_ref":
                lifetime, target = it["lifetime"] or self.elided, self.type(it["type"])
                target = f"({target})" if target.startswith(("dyn ", "impl ")) else target
                return f"&{lifetime and lifetime + ' '}{'mut ' * it['is_mutable']}{target}"
            case "impl_trait":
                return f"impl {self.bounds(it)}{self.extra_bounds}"
            case "dyn_trait":
                lifetimes = [self.lifetime(it["lifetime"])] if it["lifetime"] else []
                return "dyn " + " + ".join([*map(self.trait, it["traits"]), *lifetimes])
            case "function_pointer":
                inputs = [argument for _, argument in it["sig"]["inputs"]]
                return f"{self.binder(it)}fn{self.call(inputs, it['sig']['output'])}"
            case "qualified_path":
                owner = self.type(it["self_type"])
                owner = f"<{owner} as {self.path(it['trait'])}>" if it["trait"]["path"] else owner
                return f"{owner}::{it['name']}{self.arguments(it['args'])}"
        raise NotImplementedError(value)

    def lifetime(self, name: str) -> str:
        return self.elided if name == "'_" and self.elided else name

    def path(self, path: Json, *constraints: str) -> str:
        if path["id"] not in self.names:
            raise UnnameableError(path["path"])
        return self.names[path["id"]] + self.arguments(path["args"], *constraints)

    def call(self, inputs: list[Json], output: Json) -> str:
        inner = replace(self, elided="")
        return f"({', '.join(map(inner.type, inputs))})" + (f" -> {inner.type(output)}" if output else "")

    def arguments(self, value: Json, *constraints: str) -> str:
        if not value:
            return angled([*constraints])
        kind, it = tagged(value)
        if kind == "parenthesized":
            return self.call(it["inputs"], it["output"])
        return angled([*map(self.argument, it["args"]), *map(self.constraint, it["constraints"]), *constraints])

    def argument(self, value: Json) -> str:
        kind, it = tagged(value)
        if kind == "const":
            return str(it["expr"])
        return self.lifetime(it) if kind == "lifetime" else self.type(it)

    def constraint(self, value: Json) -> str:
        kind, it = tagged(value["binding"])
        return f"{value['name']} = {self.argument(it)}" if kind == "equality" else f"{value['name']}: {self.bounds(it)}"

    def binder(self, value: Json) -> str:
        names = [it["name"] for it in value["generic_params"]]
        return f"for{angled(names)} " if names else ""

    def trait(self, value: Json) -> str:
        return self.binder(value) + ("?" if value.get("modifier") == "maybe" else "") + self.path(value["trait"])

    def bound(self, value: Json) -> str:
        kind, it = tagged(value)
        if kind == "use":
            return f"use<{', '.join(self.lifetime(tagged(captured)[1]) for captured in it)}>"
        return self.lifetime(it) if kind == "outlives" else self.trait(it)

    def bounds(self, values: list[Json]) -> str:
        return " + ".join(map(self.bound, values))

    def generics(self, value: Json) -> Generics:
        parameters, predicates = [], []
        for parameter in value["params"]:
            name, (kind, it) = parameter["name"], tagged(parameter["kind"])
            if not it.get("is_synthetic"):
                parameters.append(f"const {name}: {self.type(it['type'])}" if kind == "const" else name)
                if bounds := self.bounds(it.get("bounds", [])) or " + ".join(it.get("outlives", [])):
                    predicates.append(f"{name}: {bounds}")
        for kind, it in map(tagged, value["where_predicates"]):
            if kind == "lifetime_predicate":
                predicates.append(f"{it['lifetime']}: {' + '.join(it['outlives'])}")
            else:
                predicates.append(f"{self.binder(it)}{self.type(it['type'])}: {self.bounds(it['bounds'])}")
        return Generics(tuple(parameters), tuple(predicates))


@dataclass(frozen=True)
class Generics:
    parameters: tuple[str, ...] = ()
    predicates: tuple[str, ...] = ()

    def __add__(self, other: Generics) -> Generics:
        return Generics(self.parameters + other.parameters, self.predicates + other.predicates)

    def names(self) -> list[str]:
        return [it.removeprefix("const ").split(":")[0] for it in self.parameters]

    def declaration(self) -> str:
        return angled(sorted(self.parameters, key=lambda it: not it.startswith("'")))

    def where(self) -> str:
        return f" where {', '.join(dict.fromkeys(self.predicates))}" if self.predicates else ""

    def function(self, inputs: str, output: str, body: str, name: str = "f") -> str:
        return f"fn {name}{self.declaration()}({inputs}){output and ' -> ' + output}{self.where()} {{ {body} }}"
