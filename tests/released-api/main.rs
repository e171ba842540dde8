//! A program that uses all of the last release's Rust API. The test passes if it compiles.
//!
//! `tests/api-check` generates the checks. Nothing calls them, so no machine code is made for them.

#![allow(warnings, clippy::all, unreachable_pub, reason = "generated code that never runs")]
#![deny(ambiguous_glob_imports)]

use std::marker::PhantomData;

/// Gives each item a scope of its own, so that their names may be equal.
macro_rules! checks {
    ($($check:item)*) => { $(const _: () = { $check };)* };
}

/// Compiles only if both paths name the same item; otherwise the two glob imports are ambiguous.
macro_rules! same {
    ($left:path, $right:path) => {
        mod both {
            mod left {
                pub use $left as It;
            }
            mod right {
                pub use $right as It;
            }
            use self::{left::*, right::*};
            use It as _;
        }
    };
}

/// Implements each public trait with only the items that the release requires.
struct Implementor<T>(T);

/// `of(&value).is::<T>()` compares types without the coercions of a `let`.
fn of<T: ?Sized>(_: &T) -> Type<T> {
    Type(PhantomData)
}

struct Type<T: ?Sized>(PhantomData<T>);

impl<T: ?Sized> Type<T> {
    fn is<Released: ?Sized + Same<T>>(self) {}
}

#[diagnostic::on_unimplemented(message = "the released type `{Self}` is now `{T}`")]
trait Same<T: ?Sized> {}

impl<T: ?Sized> Same<T> for T {}

include!("../data/released-api/all.in");
