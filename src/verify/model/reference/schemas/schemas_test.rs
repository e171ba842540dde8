//! Tests the reference model of the schema registry: it must accept the real registry's responses, and reject responses
//! that violate each guarantee.

use kontiki_schemas::registry::{Context, Request, State};
use serde_json::json;

use super::registrar::register;
use super::*;
use crate::model::{Capabilities, Setup, Shape};

fn model() -> Model {
    let shapes = vec![Shape { brokers: 3, dedicated_controllers: 0 }];
    Model::new(&Setup::draw(0, &Capabilities { ops: Vec::new(), faults: Vec::new(), shapes }))
}

#[derive(Default)]
struct Registry {
    state: State,
    end: i64,
}

impl Registry {
    fn ask(&mut self, call: &Call) -> Result<String, u16> {
        let context = Context {
            default_level: "BACKWARD",
            writer: "test",
            may_lack_ids: false,
            read_only: &|| None,
            cluster_id: "",
            wall_ms: 0,
            size_max: usize::MAX,
            is_visible: &|_| true,
            is_cancelled: &|| false,
        };
        let decision = self.state.decide(&Request::route(call.clone()).unwrap(), &context);
        let decision = decision.map_err(|it| it.error_code)?;
        for record in decision.records {
            self.state.replay(self.end, 0, &record.key, record.value.as_deref());
            self.end += 1;
        }
        Ok(decision.body)
    }
}

#[test]
fn a_sound_registry_passes_although_requests_arrive_late() {
    let (mut refusals, mut stages) = (BTreeSet::new(), BTreeSet::new());
    for seed in 0..20 {
        let (mut model, mut registrar) = (model(), Registrar::new(seed));
        let (mut registry, mut late) = (Registry::default(), Registrar::list());
        for turn in 0..150 {
            let Some(step) = registrar.draw(&model) else { continue };
            if turn % 9 == 0 {
                model.end_schema_step(&step, Err(Outcome::Unknown));
                let _ = registry.ask(&std::mem::replace(&mut late, step).call);
                continue;
            }
            let answer = registry.ask(&step.call);
            model.end_schema_step(&step, answer.as_deref().map_err(|_| Outcome::Refused));
            refusals.extend(answer.err());
        }
        assert_eq!(model.take_findings(), [], "{}", model.full_history());
        stages.extend(model.schemas.entries.iter().map(|it| it.least));
    }
    assert!(refusals.contains(&409) && refusals.contains(&42206), "{refusals:?}");
    assert_eq!(stages.len(), 4);
}

/// Registers a schema in the model under `id`, and returns its entry as a schema listing would show it.
fn acknowledge(model: &mut Model, (subject, kind): (&str, &str), id: i64) -> Value {
    let step = register(model, subject, kind, None);
    let mut row: Value = serde_json::from_str(&step.call.body).unwrap();
    (row["subject"], row["id"], row["version"]) = (json!(subject), json!(id), json!(id));
    model.end_schema_step(&step, Ok(&row.to_string()));
    row
}

fn verdict(model: &Model, rows: &[&Value]) -> Option<Anomaly> {
    model.clone().judge_schemas(&json!(rows).to_string()).first().map(|it| it.anomaly)
}

#[test]
fn each_broken_promise_is_found() {
    let (mut model, mut copy) = (model(), model());
    let first = acknowledge(&mut model, ("a", "int"), 1);
    assert_eq!(verdict(&model, &[&first]), None);
    assert_eq!(verdict(&model, &[]), Some(Anomaly::Lost));
    for (key, value, anomaly) in [
        ("id", json!(2), Anomaly::Duplicated),
        ("deleted", json!(true), Anomaly::Lost),
        ("subject", json!("b"), Anomaly::Phantom),
        ("references", json!([{ "subject": "b", "version": 1 }]), Anomaly::Lost),
    ] {
        let mut row = first.clone();
        row[key] = value;
        assert_eq!(verdict(&model, &[&row]), Some(anomaly), "{key}");
    }

    let second = acknowledge(&mut model, ("a", "string"), 2);
    assert_eq!(verdict(&model, &[&first, &second]), Some(Anomaly::Phantom));
    let delete = SchemaStep { effect: Effect::Delete(vec![1], Stage::Gone), ..Registrar::list() };
    model.end_schema_step(&delete, Err(Outcome::Unknown));
    assert_eq!(model.judge_schemas(&json!([first]).to_string()), []);
    assert_eq!(verdict(&model, &[&first, &second]), Some(Anomaly::Revived));

    copy.reserve_schema_ids(&model);
    for mut model in [model, copy] {
        assert_eq!(model.take_findings(), []);
        acknowledge(&mut model, ("b", "int"), 2);
        assert_eq!(model.take_findings()[0].anomaly, Anomaly::Duplicated);
    }
}
