//! Tests the generator against a fake cluster in which every step succeeds.

use std::collections::BTreeSet;

use crate::model::{
    Capabilities, Coverage, Facts, FaultKind, Generator, Model, Op, OpKind, Outcome,
    PartitionFacts, Setup, Shape, Step,
};
use crate::types::{NodeId, Uuid};

fn everything() -> Capabilities {
    let shapes = [(3, 0), (5, 0), (3, 1)]
        .map(|(brokers, dedicated_controllers)| Shape { brokers, dedicated_controllers });
    Capabilities {
        ops: OpKind::ALL.to_vec(),
        faults: FaultKind::ALL.to_vec(),
        shapes: shapes.to_vec(),
    }
}

fn facts(setup: &Setup, model: &Model, is_moving: bool) -> Facts {
    let ids =
        |from: usize, count: usize| (1..).skip(from).take(count).map(NodeId).collect::<Vec<_>>();
    let Shape { brokers, dedicated_controllers } = setup.shape;
    let partitions = model.partitions().into_iter().map(|partition| {
        let replicas = ids(dedicated_controllers, model.factor(&partition.topic));
        PartitionFacts {
            partition,
            leader: Some(replicas[0]),
            isr: replicas.clone(),
            elr: Vec::new(),
            replicas,
            is_moving,
        }
    });
    Facts {
        brokers: ids(dedicated_controllers, brokers),
        voters: ids(0, if dedicated_controllers > 0 { dedicated_controllers } else { 3 }),
        controller: Some(NodeId(1)),
        partitions: partitions.collect(),
        ..Facts::default()
    }
}

/// Generates random steps, then the steps that heal all faults, and returns them with the resulting model.
fn play(seed: u64, capabilities: &Capabilities) -> (Vec<Step>, Model) {
    let setup = Setup::draw(seed, capabilities);
    let (mut generator, mut model, mut steps) =
        (Generator::new(&setup), Model::new(&setup), Vec::new());
    let mut created = 0;
    let mut take = |model: &mut Model, step: Step| {
        model.begin(&step);
        if let Step::Do(Op::CreateTopic(spec)) = &step {
            created += 1;
            model.identify(&spec.name, Uuid([created; 16]));
        }
        model.end(&step, Outcome::Ok);
        step
    };
    for _ in 0..120 {
        let is_moving = matches!(steps.last(), Some(Step::Do(Op::Move { .. })));
        let step = generator.next(&model, &facts(&setup, &model, is_moving));
        steps.push(take(&mut model, step));
    }
    for step in generator.wind_down(&model) {
        steps.push(take(&mut model, step));
    }
    for step in generator.reveal(&model) {
        steps.push(take(&mut model, step));
    }
    (steps, model)
}

fn kinds(steps: &[Step]) -> (BTreeSet<OpKind>, BTreeSet<FaultKind>) {
    let (mut ops, mut faults) = (BTreeSet::new(), BTreeSet::new());
    for step in steps {
        match step {
            Step::Do(op) => ops.extend([op.kind()]),
            Step::Break(fault) => faults.extend([fault.kind]),
            _ => {}
        }
    }
    (ops, faults)
}

#[test]
fn a_seed_repeats_its_steps() {
    assert_eq!(play(7, &everything()).0, play(7, &everything()).0);
    assert_ne!(play(7, &everything()).0, play(8, &everything()).0);
}

#[test]
fn seeds_draw_subsets_that_add_up_to_everything() {
    let (mut all, mut coverage) = (Vec::new(), Coverage::default());
    for seed in 0..120 {
        let (steps, model) = play(seed, &everything());
        assert!(kinds(&steps).0.len() < OpKind::ALL.len());
        all.extend(steps);
        coverage.merge(model.coverage());
    }
    let (ops, faults) = kinds(&all);
    assert_eq!(Vec::from_iter(ops), OpKind::ALL);
    assert_eq!(Vec::from_iter(faults), FaultKind::ALL);
    let never_met = coverage.never_met(&everything());
    assert!(!never_met.contains(&(OpKind::Trim, FaultKind::Isolate)));
    assert!(never_met.contains(&(OpKind::Transact, FaultKind::OldMetadata)));
    let report = coverage.report(&everything());
    assert!(
        report.lines().any(|line| line.starts_with("Transact: ") && line.contains("OldMetadata")),
        "{report}"
    );
}

#[test]
fn only_what_the_driver_can_do_is_drawn() {
    let ops = vec![OpKind::Write, OpKind::Trim, OpKind::CreateTopic, OpKind::Move];
    let capabilities =
        Capabilities { ops: ops.clone(), faults: vec![FaultKind::Pause], ..everything() };
    let steps: Vec<Step> = (0..30).flat_map(|seed| play(seed, &capabilities).0).collect();
    assert_eq!(kinds(&steps), (ops.into_iter().collect(), [FaultKind::Pause].into()));
}

#[test]
fn a_round_ends_with_nothing_broken_or_open() {
    for seed in 0..60 {
        let (steps, model) = play(seed, &everything());
        let mut hit = BTreeSet::new();
        for step in &steps {
            match step {
                Step::Break(fault) => assert!(fault.nodes.iter().all(|node| hit.insert(*node)), "seed {seed}: {step}"),
                Step::Heal(fault) => assert!(fault.nodes.iter().all(|node| hit.remove(node)), "seed {seed}: {step}"),
                Step::Do(Op::Decommission { brokers, .. }) => hit.retain(|node| {
                    let is_lost = |it: &Step| matches!(it, Step::Break(it) if it.kind == FaultKind::Lose && it.nodes == [*node]);
                    !(brokers.contains(node) && steps.iter().any(is_lost))
                }),
                _ => {}
            }
        }
        assert_eq!(hit, BTreeSet::new(), "seed {seed}");
        assert_eq!(
            (model.unended_transactions(), model.unsettled_topics()),
            (Vec::new(), Vec::new()),
            "seed {seed}"
        );
    }
}
