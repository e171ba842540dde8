"""Files for printed_protobuf.py. Which of them are valid is for protoc to say."""

import itertools
import random
import re
from collections.abc import Iterator

# Every file may import this as options.proto.
OPTIONS = """syntax = "proto2"; package opt;
import "google/protobuf/descriptor.proto"; import public "google/protobuf/any.proto";
enum Level { LOW = 1; HIGH = -2; }
message Rule {
  optional string text = 1; repeated sint32 list = 2 [packed = true]; optional Rule inner = 3;
  optional Level level = 4; map<string, fixed64> table = 5; optional group Part = 6 { required bool on = 1; }
  oneof bound { float low = 7; double high = 8; } optional bytes raw = 9; optional google.protobuf.Any any = 10;
  extensions 100 to max;
}
extend Rule { optional sfixed32 extra = 100; }
extend google.protobuf.FieldOptions {
  repeated int64 many = 5001; optional bool hidden = 5002 [retention = RETENTION_SOURCE];
}
""" + "".join(
    f"extend google.protobuf.{it}Options {{ optional Rule {it.lower()} = 5000; }}\n"
    for it in ("File", "Message", "Field", "Oneof", "Enum", "EnumValue", "Service", "Method", "ExtensionRange")
)

# One a line. Each is tried as proto2 and as proto3.
BODIES = r"""
message M { message A {} map<string, A> b = 2; message C {} map<int32, M> a_1b = 1; message D {} }
message M { reserved 2, 5 to 9, 100 to max; reserved "b", "_id"; optional int32 a = 1; }
message M { optional int32 a = 1; oneof _a { int32 b = 2; } optional int32 _c = 3; }
message M { extensions 5 [verification = UNVERIFIED]; extensions 7, 9 to 11; }
message M { extensions 1 to 9; } extend M { optional group G = 1 {} optional int32 a = 2; } message N {}
message M { optional double a = 1 [default = 1e300]; optional float b = 2 [default = -0.0]; }
message M { optional int32 a = 1 [debug_redact = true, json_name = "a"]; }
import "google/protobuf/struct.proto"; message M { map<string, google.protobuf.Struct> a = 1; }
import "google/type/datetime.proto"; import "google/type/money.proto"; message M { optional google.type.TimeZone a = 1; }
import "google/type/date.proto"; message M { optional google.type.Money a = 1; }
import "confluent/types/decimal.proto"; message M { optional confluent.type.Decimal a = 1; }
import "confluent/meta.proto"; message M { optional bytes a = 1 [(confluent.field_meta).tags = "PII"]; }
import "confluent/meta.proto"; option (confluent.file_meta) = { doc: "" params: [{key: "b" value: "1"}, {key: "a"}] };
import "options.proto"; message M { optional int32 a = 1 [(opt.many) = 2, (opt.hidden) = true, (opt.many) = -1]; }
import "options.proto"; package a.opt; option (.opt.file).text = "shadowed";
import "options.proto"; option (opt.file) = { any { [type.googleapis.com/opt.Rule] { text: "a" } } };
import "options.proto"; option (opt.file) = { text: "a" }; option (opt.file).text = "b";
import "options.proto"; option (opt.file) = { low: 1 high: 2 };
import "options.proto"; option (opt.file) = { Part {} };
import "options.proto"; option (opt.field).text = "a";
import "options.proto"; message M { optional opt.Level a = 1; optional google.protobuf.Any b = 2; }
import "options.proto"; message M { map<int32, opt.Level> a = 1; }
import "options.proto"; message M { optional google.protobuf.FileOptions a = 1; }
import "options.proto"; package opt; message Rule {}
import "options.proto"; import "options.proto";
import "missing.proto";
option java_package = 1;
option unknown = 1;
option optimize_for = CODE_SIZE; option java_package = "a";
option features.field_presence = IMPLICIT;
message A { message B {} } message M { message A {} optional A.B b = 1; }
message A {} message M { optional A A = 1; }
message A {} service S { rpc A (A) returns (A); }
message M { int32 a_b = 1; int32 aB = 2; }
message M { int32 a = 1 [json_name = "b"]; int32 b = 2; }
message M { optional int32 a = 19000; }
message M { optional int32 a = 1; reserved "a"; }
message M { reserved 1 to 5, 5; }
message M { reserved 2, "b"; }
message M { repeated string a = 1 [packed = true]; }
message M { optional int32 a = 1 [lazy = true]; }
message M { optional int32 a = 1 [jstype = JS_STRING]; }
message M { map<int32, int32> a = 1; repeated AEntry b = 2; }
message M { map<float, int32> a = 1; }
message M { extensions 1; } extend M { optional int32 a = 1; optional int32 b = 1; }
enum E {}
enum E { A = 1; }
enum E { A = 0; B = 0; }
enum E { option allow_alias = true; A = 0; B = 0; }
enum E { option allow_alias = true; A = 0; }
enum E { option allow_alias = false; A = 0; }
enum E { E_A = 0; a = 1; }
enum E { A = 0; } enum F { A = 0; }
enum E { A = 0; } message M { optional E e = 1 [default = B]; }
"""

DEFAULTS = {
    "int32": ["-2147483648", "0x1f"],
    "uint64": ["18446744073709551615", "017"],
    "sint64": ["-9223372036854775808"],
    "fixed32": ["0"],
    "bool": ["true", "false"],
    "float": ["0.1", "16777217", "-inf", "nan", "3.14159265358979"],
    "double": ["1e-7", "inf", "123456789.125", "1e22"],
    "string": ['""', r'"é\n\"\\" "b"'],
    "bytes": [r'"\xff\0001a\'"', '"é"'],
}
RULES = [
    '.text = "ü\\t"',
    ".inner.inner.level = HIGH",
    ".high = -inf",
    ".(opt.extra) = -3",
    " = {}",
    ' = { list: [1, -2] text: "a" "b"; list: 3, low: 0.1 }',
    ' = { table { key: "z" value: 1 } table < key: "a" value: 2 > level: 1 }',
    ' = { Part { on: t } [opt.extra]: 0x10 raw: "\\377" inner { high: 1e100 } }',
]


class Generator:
    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        self.is_proto2 = seed % 2 == 0
        self.package = f"p{seed}.v1"
        self.counter = itertools.count(1)
        self.types = ["opt.Rule", "google.protobuf.Any"]

    def name(self, prefix: str) -> str:
        return f"{prefix}{next(self.counter)}"

    def maybe(self, text: str) -> str:
        return text if self.random.random() < 0.3 else ""

    def rule(self, target: str) -> str:
        return f"(opt.{target}){self.random.choice(RULES)}"

    def option(self, target: str) -> str:
        return self.maybe(f"option {self.rule(target)};")

    def define(self, scope: str, prefix: str) -> str:
        name = self.name(prefix)
        self.types.append(self.random.choice(["", "v1.", f".{self.package}."]) + scope + name)
        return name

    def field(self, scope: str, label: str, number: int) -> str:
        if self.is_proto2 and self.random.random() < 0.1:
            name = self.define(scope, "Group")
            return f"{label} group {name} = {number} {{ {self.body(f'{scope}{name}.')} }}"
        kind = self.random.choice(self.random.choice([list(DEFAULTS), self.types]))
        options = [self.rule("field"), "deprecated = true"]
        if number < 1000:
            options.append(f'json_name = "{self.name("json")}"')
        if self.is_proto2 and label != "repeated" and kind in DEFAULTS:
            options.append(f"default = {self.random.choice(DEFAULTS[kind])}")
        chosen = ", ".join(filter(self.maybe, options))
        return f"{label} {kind} {self.name('some_field')} = {number} {chosen and f'[{chosen}]'};"

    def member(self, scope: str, number: int) -> str:
        match self.random.randrange(9):
            case 0:
                return f"map<string, {self.random.choice(self.types)}> {self.name('a_map')} = {number};"
            case 1:
                fields = self.field(scope, "", number + 1) + self.field(scope, "", number)
                return f"oneof {self.name('choice')} {{ {self.option('oneof')} {fields} }}"
            case 2:
                return f'reserved {number} to {number + 1}; reserved "{self.name("old")}";'
            case 3 if self.is_proto2:
                return f"extensions {number} {self.maybe('[' + self.rule('extensionrange') + ']')};"
            case 4 | 5:
                return self.definition(scope)
        label = self.random.choice(["optional", "repeated", "required" if self.is_proto2 else ""])
        return self.field(scope, label, number)

    def body(self, scope: str) -> str:
        numbers = self.random.sample(range(1, 40, 2), self.random.randint(0, max(0, 12 - 4 * scope.count("."))))
        return self.option("message") + "\n".join(self.member(scope, it) for it in numbers)

    def definition(self, scope: str) -> str:
        match self.random.randrange(5):
            case 0:
                values = "".join(
                    f"{self.name('VALUE')} = {it} {self.maybe('[' + self.rule('enumvalue') + ']')};"
                    for it in (0, 7, -1)
                )
                return f"enum {self.define(scope, 'Kind')} {{ {values} {self.option('enum')} reserved 9 to max; }}"
            case 1 if self.is_proto2:
                return f"extend opt.Rule {{ {self.field(scope, 'optional', 1000 + next(self.counter))} }}"
        name = self.define(scope, "Record")
        return f"message {name} {{ {self.body(f'{scope}{name}.')} }}"

    def file(self) -> str:
        method = f"rpc Call ({self.maybe('stream')} opt.Rule) returns (stream .opt.Rule) {{ {self.option('method')} }}"
        return "\n".join(
            [
                f'syntax = "proto{2 if self.is_proto2 else 3}"; package {self.package};',
                f'import {self.maybe("public")} "options.proto"; {self.option("file")}',
                # Before the first message of a file, protoc takes any message inside a group for nested too deeply.
                "message First {}",
                *(self.definition("") for _ in range(3)),
                self.maybe(f"service Calls {{ {method} {self.option('service')} }}"),
            ]
        )

    def damage(self, text: str) -> str:
        """Puts one number or word in the place of another, but not in the name of a custom option."""
        pattern = self.random.choice([r"(?<= )\d+\b", r"(?<= )[A-Za-z]\w*"])
        words = list(re.finditer(pattern, text))
        if not words:
            return text + "}"
        old, new = self.random.choices(words, k=2)
        return text[: old.start()] + new[0] + text[old.end() :]


def files(seeds: range) -> Iterator[str]:
    for body, syntax in itertools.product(BODIES.strip().splitlines(), ("proto2", "proto3")):
        yield f'syntax = "{syntax}"; {body}'
    for seed in seeds:
        generator = Generator(seed)
        text = generator.file()
        yield text
        yield generator.damage(text)
