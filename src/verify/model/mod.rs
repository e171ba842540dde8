//! The reference model and the seeded generator that test features together (docs/chaos.md).
//!
//! Two drivers share them: the simulator in `tests/sim`, and `kontiki chaos --workload mixed`. A driver does this:
//!
//! ```text
//! setup = Setup::draw(seed, &capabilities)          start a cluster of setup.shape with setup.settings()
//! model = Model::new(&setup); generator = Generator::new(&setup)
//! for each round:
//!     for a while:  step = generator.next(&model, &facts)        facts: the cluster as last seen
//!                   model.begin(&step); outcome = carry it out; model.end(&step, outcome)
//!     for step in generator.wind_down(&model):  the same, repeated until the outcome is Ok
//!     wait until model.judge_facts(&facts) finds nothing
//!     for step in generator.reveal(&model):  as for wind_down
//!     model.judge_replicas(..) for each partition, model.judge_offset(..) for each of model.offsets()
//! on a finding: print model.explain(&findings)
//! ```
//!
//! Invariant: pure. Time, the seed and all that is known of the cluster are arguments.

mod coverage;
mod facts;
mod finding;
mod generator;
mod limits;
mod reference;
mod setup;
mod step;
mod tier;

pub use coverage::Coverage;
pub use facts::{Contents, StoredTransaction};
pub use facts::{Facts, PartitionFacts, Seen, Served};
pub use finding::{Anomaly, Finding};
pub use generator::Generator;
pub use limits::Limiter;
pub use reference::Model;
pub use reference::schemas::{Registrar, SchemaStep};
pub use setup::{Capabilities, Setup, Shape};
pub use step::{
    Ending, Fault, FaultKind, ID_HEADER, OLD_AGE_MS, Op, OpKind, Outcome, Partition, Policy,
    Producer, Record, Retention, Step, TopicSpec, Transaction, Undelete, Write,
};
pub use tier::{TierChange, Tiers};
