//! What must hold of every assignment, on groups made up at random.

use proptest::prelude::*;

use super::*;
use crate::types::Uuid;

fn topic(number: u8) -> TopicId {
    Uuid([number; 16])
}

fn name(member: usize) -> Arc<str> {
    format!("m{member:03}").into()
}

fn subscriber(topics: impl IntoIterator<Item = u8>) -> Subscriber {
    Subscriber { topics: Arc::new(topics.into_iter().map(topic).collect()), ..Default::default() }
}

fn counts(of: &[i32]) -> BTreeMap<TopicId, i32> {
    (0..).zip(of).map(|(number, count)| (topic(number), *count)).collect()
}

/// The members with their part of `assignment` as what they have.
fn holding(members: &Subscribers, assignment: &Assignment) -> Subscribers {
    let held = |(id, member): (&Arc<str>, &Subscriber)| {
        let target = Arc::new(assignment.get(id).cloned().unwrap_or_default());
        (id.clone(), Subscriber { target, ..member.clone() })
    };
    members.iter().map(held).collect()
}

/// Every partition of a subscribed topic is with one member, who subscribed to it; every member is there.
fn assert_whole(members: &Subscribers, counts: &BTreeMap<TopicId, i32>, assignment: &Assignment) {
    assert!(assignment.keys().eq(members.keys()));
    let subscribed = counts.iter().filter(|(t, _)| members.values().any(|m| m.topics.contains(*t)));
    let wanted: Vec<_> = subscribed.flat_map(|(t, count)| partitions(*t, *count)).collect();
    let mut given: Vec<_> = assignment.values().flatten().copied().collect();
    given.sort_unstable();
    assert_eq!(given, wanted);
    for (id, owned) in assignment {
        assert!(owned.iter().all(|partition| members[id].topics.contains(&partition.topic_id)));
    }
}

/// No single move of a partition to another subscriber would make the two more even.
fn assert_balanced(members: &Subscribers, assignment: &Assignment) {
    for (giver, owned) in assignment {
        for (taker, less) in assignment.iter().filter(|(_, less)| less.len() + 1 < owned.len()) {
            let movable = owned.iter().find(|p| members[taker].topics.contains(&p.topic_id));
            let (has, little) = (owned.len(), less.len());
            assert_eq!(movable, None, "from {giver} with {has} to {taker} with {little}");
        }
    }
}

fn moves(before: &Assignment, after: &Assignment) -> usize {
    before.iter().filter_map(|(id, had)| Some(had.difference(after.get(id)?).count())).sum()
}

#[test]
fn names_are_kafkas() {
    for assignor in Assignor::ALL {
        assert_eq!(assignor.name().parse(), Ok(assignor));
    }
    assert_eq!("sticky".parse::<Assignor>(), Err(()));
}

#[test]
fn ranges_are_contiguous_and_static_members_come_first() {
    let mut members: Subscribers = (0..3).map(|m| (name(m), subscriber([0, 1]))).collect();
    members.get_mut("m002").expect("made").instance_id = Some("a".into());
    members.get_mut("m001").expect("made").topics = subscriber([1]).topics;
    let assignment = Assignor::Range.assign(&members, &counts(&[3, 7]));
    let ranges = |id: &str| assignment[id].iter().map(|p| (p.topic_id.0[0], p.partition));
    let expected = [
        ("m002", vec![(0, 0), (0, 1), (1, 0), (1, 1), (1, 2)]),
        ("m000", vec![(0, 2), (1, 3), (1, 4)]),
        ("m001", vec![(1, 5), (1, 6)]),
    ];
    for (id, expected) in expected {
        assert_eq!(ranges(id).collect::<Vec<_>>(), expected, "{id}");
    }
}

#[test]
fn partitions_of_a_topic_are_spread_over_members() {
    let members: Subscribers = (0..3).map(|m| (name(m), subscriber([0, 1]))).collect();
    let assignment = Assignor::Uniform.assign(&members, &counts(&[3, 3]));
    for owned in assignment.values() {
        let topics: BTreeSet<_> = owned.iter().map(|partition| partition.topic_id).collect();
        assert_eq!(topics.len(), 2, "{owned:?}");
    }
}

prop_compose! {
    /// Partitions of up to six topics, and who subscribes to which.
    fn group()(
        counts_of in prop::collection::vec(1_i32..9, 1..6),
        wanted in prop::collection::vec(prop::collection::btree_set(0_u8..7, 0..6), 1..9),
    ) -> (Subscribers, BTreeMap<TopicId, i32>) {
        let members = wanted.into_iter().enumerate();
        (members.map(|(m, topics)| (name(m), subscriber(topics))).collect(), counts(&counts_of))
    }
}

proptest! {
    #[test]
    fn any_assignment_is_whole_and_uniform_ones_are_balanced_and_stable(
        (members, counts) in group(),
        (before, counts_before) in group(),
    ) {
        for assignor in Assignor::ALL {
            // From nothing, and from what an unrelated group had.
            let old = assignor.assign(&before, &counts_before);
            for members in [members.clone(), holding(&members, &old)] {
                let assignment = assignor.assign(&members, &counts);
                assert_whole(&members, &counts, &assignment);
                let again = assignor.assign(&holding(&members, &assignment), &counts);
                prop_assert_eq!(&again, &assignment);
                if assignor == Assignor::Uniform {
                    assert_balanced(&members, &assignment);
                }
            }
        }
    }

    #[test]
    fn with_equal_subscriptions_no_more_moves_than_it_takes(
        counts_of in prop::collection::vec(1_i32..20, 1..5),
        size in 1_usize..9,
        gone in any::<prop::sample::Index>(),
    ) {
        let counts = counts(&counts_of);
        let all = 0..u8::try_from(counts.len()).expect("few");
        let members: Subscribers =
            (0..size).map(|m| (name(m), subscriber(all.clone()))).collect();
        let before = Assignor::Uniform.assign(&members, &counts);

        let mut more = holding(&members, &before);
        more.insert(name(size), subscriber(all));
        let after = Assignor::Uniform.assign(&more, &counts);
        prop_assert_eq!(moves(&before, &after), after[&name(size)].len());

        let mut fewer = holding(&members, &before);
        fewer.remove(&name(gone.index(size)));
        let after = Assignor::Uniform.assign(&fewer, &counts);
        prop_assert_eq!(moves(&before, &after), 0);
    }

    #[test]
    fn ranges_of_equal_topics_are_equal(count in 1_i32..20, size in 1_usize..9) {
        let members: Subscribers = (0..size).map(|m| (name(m), subscriber([0, 1]))).collect();
        let assignment = Assignor::Range.assign(&members, &counts(&[count, count]));
        for owned in assignment.values() {
            let of = |t| owned.iter().filter(move |p| p.topic_id == topic(t)).map(|p| p.partition);
            prop_assert!(of(0).eq(of(1)));
        }
    }
}
