"""The checks of a sample crate accept additions and a move to another crate, and refuse breaking changes."""

import os
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path
from unittest.mock import patch

import generate

RELEASED = """
pub mod api {
    pub const LIMIT: u32 = 1;
    pub enum Kind { Old(u8) }
    #[derive(Clone)] pub struct Open { pub size: u16 }
    pub struct Closed(Box<u8>);
    impl Closed { pub fn name(&self, _: &str, _: i32) -> &str { "" } }
    pub async fn wait() { let _held = 0; async {}.await }
    pub trait Store { fn get(&self); fn put(&self) {} }
    #[doc(hidden)] pub fn hidden() {}
}
pub mod other { pub use crate::api::Kind; }
"""
BREAKS = [
    ("_: i32", "_: i64"),
    ("LIMIT: u32", "LIMIT: u64"),
    ("Old(u8)", "Old(u8), New"),
    ("size: u16", "size: Box<u16>"),
    ("size: u16", "size: u16, pub more: u8"),
    ("#[derive(Clone)]", ""),
    ("Box<u8>", "std::rc::Rc<u8>"),
    ("_held = 0", "_held = std::rc::Rc::new(0)"),
    ("fn put(&self) {}", "fn put(&self);"),
    ("pub fn hidden", "fn hidden"),
    ("pub use crate::api::Kind;", "pub enum Kind { Old(u8) }"),
]
FACADE = "pub mod api { pub use inner::api::*; } pub use inner::other;"
FLAGS = ["--edition=2024", "-L.", "--extern=inner"]


class Checks(unittest.TestCase):
    def setUp(self) -> None:
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        shutil.copytree(Path(__file__).resolve().parents[1] / "released-api", self.root / "program")
        self.released = self.generate(sample=RELEASED)

    def tool(self, command: str, name: str, source: str) -> None:
        line = [*command.split(), *FLAGS, "--crate-type=lib", f"--crate-name={name}", "--cap-lints=allow", "-"]
        subprocess.run(
            line, input=source.encode(), cwd=self.root, env=os.environ | {"RUSTC_BOOTSTRAP": "1"}, check=True
        )

    def generate(self, **crates: str) -> dict[str, str]:
        for name, source in crates.items():
            self.tool("rustdoc -Zunstable-options --output-format=json --document-hidden-items", name, source)
        out = self.root / "data/released-api"
        generate.main(out, [self.root / f"doc/{name}.json" for name in crates])
        return {it.name: it.read_text() for it in out.iterdir()}

    def errors(self, **crates: str) -> str:
        for name, source in crates.items():
            self.tool("rustc --emit=metadata", name, source)
        line = ["rustc", *FLAGS, "--extern=sample", "--emit=metadata", "--test", "program/main.rs"]
        return subprocess.run(line, cwd=self.root, capture_output=True, text=True, check=False).stderr

    def test_an_addition_passes(self) -> None:
        self.assertEqual(self.errors(sample=RELEASED + "pub fn added() {}"), "")

    def test_a_move_to_another_crate_changes_nothing(self) -> None:
        self.assertEqual(self.errors(inner=RELEASED, sample=FACADE), "")
        self.assertEqual(self.generate(sample=FACADE, inner=RELEASED), self.released)

    def test_hidden_members_may_change(self) -> None:
        source = "pub struct It { #[doc(hidden)] pub a: u8 } impl It { #[doc(hidden)] pub fn b(_: u8) {} }"
        source += "pub trait Events { #[doc(hidden)] fn c(&self, _: u8) {} }"
        self.generate(sample=source)
        self.assertEqual(self.errors(sample=source.replace("u8", "u16")), "")

    def test_a_client_crate_keeps_the_items_at_its_top(self) -> None:
        inner = RELEASED + "pub use api::Kind; pub mod internal {}"
        self.tool("rustc --emit=metadata", "inner", inner)
        with patch.object(generate, "CLIENT_CRATES", {"inner"}):
            self.generate(sample=FACADE, inner=inner)
        self.assertEqual(self.errors(inner=inner.replace("internal", "renamed"), sample=FACADE), "")
        self.assertIn("error", self.errors(inner=RELEASED, sample=FACADE))

    def test_breaking_changes_fail(self) -> None:
        for old, new in BREAKS:
            with self.subTest(old=old, new=new):
                self.assertIn("error", self.errors(sample=RELEASED.replace(old, new)))
