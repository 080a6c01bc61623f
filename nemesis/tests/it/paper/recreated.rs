//! A fault belongs to the containers that it was applied to.

use nemesis::{Link, Nemesis, NodeState};

use super::{REMOVE, Scene, fault, holds, n};

const CUT: &str = r#"{"fault":"partition","shape":"n1/n2,n3"}"#;
const KILL: &str = r#"{"fault":"kill","target":"n2"}"#;
const PAUSE: &str = r#"{"fault":"pause","target":"n3"}"#;

fn recreate_all(scene: &Scene, id: &str) {
    let mut sheet = scene.sheet.lock();
    scene.nodes.iter().for_each(|node| sheet.recreate(node, id));
    sheet.links = None;
    sheet.done.clear();
}

fn broken(faults: &[&str]) -> (Scene, Nemesis) {
    let scene = Scene::new(3);
    recreate_all(&scene, "old");
    let mut nemesis = scene.nemesis();
    for json in faults {
        assert!(nemesis.inject(&fault(json), None).expect("applies").bit, "{json}");
    }
    (scene, nemesis)
}

#[test]
fn a_new_cluster_of_the_same_name_inherits_no_fault() {
    for survives in [true, false] {
        let (scene, mut nemesis) = broken(&[REMOVE, CUT, KILL, PAUSE]);
        recreate_all(&scene, "new");
        if !survives {
            drop(nemesis);
            nemesis = scene.nemesis();
        }
        nemesis.tick();
        assert!(
            scene.sheet.lock().done.is_empty(),
            "{:?}",
            scene.sheet.lock().done
        );
        assert!(nemesis.in_force().is_empty() && !holds(&scene.journal()));
    }
}

#[test]
fn a_recreated_container_leaves_its_faults_and_the_others_keep_theirs() {
    let (scene, mut nemesis) = broken(&[CUT, KILL, PAUSE]);
    scene.sheet.lock().recreate(&n(2), "new");
    for _ in ["the same nemesis", "its successor"] {
        nemesis.tick();
        assert_eq!(nemesis.in_force().len(), 2, "the kill is over");
        let sheet = scene.sheet.lock();
        let links = sheet.links.as_ref().expect("laid");
        assert_eq!(links.get(&n(1), &n(2)), Some(&Link::default()));
        assert_eq!(links.get(&n(1), &n(3)), Some(&Link::CUT));
        assert_eq!(sheet.states[&n(2)], NodeState::Running);
        assert_eq!(sheet.states[&n(3)], NodeState::Paused);
        drop((sheet, nemesis));
        nemesis = scene.nemesis();
    }
}

#[test]
fn a_journal_without_instances_applies_to_the_containers_found_at_first() {
    let scene = Scene::new(3);
    recreate_all(&scene, "old");
    scene.begun(CUT);
    let mut nemesis = scene.nemesis();
    nemesis.tick();
    assert_eq!(scene.sheet.lock().count("cut"), 1);
    recreate_all(&scene, "new");
    nemesis.tick();
    assert!(nemesis.in_force().is_empty() && scene.sheet.lock().done.is_empty());
}
