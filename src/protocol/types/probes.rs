//! Hooks for tests in the code under test. In a build without their features nothing of them is left.

/// Whether the named [`Mutant`](crate::types::mutants::Mutant) is there; false in every release.
#[macro_export]
macro_rules! mutated {
    ($mutant:ident) => {{
        #[cfg(feature = "mutants")]
        let is_there = $crate::types::mutants::mutated($crate::types::mutants::Mutant::$mutant);
        #[cfg(not(feature = "mutants"))]
        let is_there = false;
        is_there
    }};
}

/// Whether the named [`Regression`](crate::types::mutants::Regression) is put back; false in every release.
#[macro_export]
macro_rules! regressed {
    ($regression:ident) => {{
        #[cfg(any(test, feature = "mutants"))]
        let is_there = $crate::types::mutants::Regression::$regression.is_present();
        #[cfg(not(any(test, feature = "mutants")))]
        let is_there = false;
        is_there
    }};
}

/// A rare path is taken: the simulator counts how often, and fails when it never was.
#[macro_export]
macro_rules! mark {
    ($path:literal) => {
        #[cfg(feature = "simulation")]
        $crate::types::simulation::mark($path);
    };
}

pub use {mark, mutated, regressed};
