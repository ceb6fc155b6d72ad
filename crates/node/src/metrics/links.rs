//! Metrics of links. A node reports the copies that it leads, and the steward of a link reports the rest.

use admin::link::CURRENT_MS;
use broker::monitor::Sample;
use metadata::Image;
use metadata::links::{ItemKind, ItemState, Phase};
use protocol::ottla_describe_links_response::{LinkReport, PartitionReport};
use text::prometheus::{Labels, Text};
use types::TopicPartition;

const STATES: [&str; 4] = ["current", "behind", "failing", "stopped"];

pub(super) fn write(text: &mut Text, sample: &Sample) {
    let image = &*sample.image;
    let labelled = |it| Some((Labels::of("link", &name_of(image, it)?), it));
    let links = Vec::from_iter(sample.links.iter().filter_map(labelled));
    if links.is_empty() {
        return;
    }
    let help = "Bytes that this node has copied from the source.";
    (text.counter("ottla_link_copied_bytes_total", help)).of(&links, |it| it.copied_bytes);
    let help = "Bytes of producers that this node has sent on to the source.";
    (text.counter("ottla_link_forwarded_bytes_total", help)).of(&links, |it| it.forwarded_bytes);
    let lag = |it: &PartitionReport| (it.source_end - it.end.max(0)).max(0);
    let help = "Offsets that the led copies lack, as far as the source has told.";
    (text.gauge("ottla_link_lag_offsets", help))
        .of(&links, |it| it.partitions.iter().map(lag).sum::<i64>());
    let help = "How much of the source's time a failover would lose of the led copies that have caught up once.";
    let mut behind = text.gauge("ottla_link_behind_seconds", help);
    for (labels, link) in &links {
        let ms = link
            .partitions
            .iter()
            .map(|it| it.behind_ms.max(it.unsettled_ms))
            .fold(0, i64::max);
        behind.add(labels, ms as f64 / 1e3);
    }
    let help = "Led copies that are current, behind, failing (they try again), or stopped (they need an operator).";
    let mut partitions = text.gauge("ottla_link_partitions", help);
    for (labels, link) in &links {
        for wanted in STATES {
            let count = link
                .partitions
                .iter()
                .filter(|it| state(image, it) == wanted)
                .count();
            partitions.add(&labels.and("state", wanted), count);
        }
    }
    let stewarded = Vec::from_iter(links.into_iter().filter(|(_, it)| it.is_steward));
    write_stewarded(text, image, &stewarded);
}

fn write_stewarded(text: &mut Text, image: &Image, links: &[(Labels, &LinkReport)]) {
    let topics = |link: &LinkReport| image.topics_of_link(link.link_id);
    let held = |link: &LinkReport| {
        let groups = image.links().items_of(link.link_id, ItemKind::Group);
        groups.filter(|(_, it)| *it != ItemState::Moved).count()
    };
    let help = "Topics that are not taken over yet.";
    (text.gauge("ottla_link_copies", help)).of(links, |it| {
        topics(it).filter(|(_, it)| !it.phase.is_switched()).count()
    });
    let help = "Groups that have not moved to this cluster.";
    (text.gauge("ottla_link_held_groups", help)).of(links, |it| held(it));
    let help = "Age of the offsets that held groups have in this cluster.";
    let age = |it: &&LinkReport| {
        (it.offsets_age_ms >= 0 && held(it) > 0).then_some(it.offsets_age_ms / 1_000)
    };
    (text.gauge("ottla_link_offsets_age_seconds", help)).of_known(links, age);
    let help = "Things that the link cannot follow. `ottla link status` names them.";
    (text.gauge("ottla_link_warnings", help)).of(links, |it| it.warnings.len());
    let help =
        "What the regular check has found in the way of a switch. `ottla link check` names it.";
    (text.gauge("ottla_link_blockers", help)).of(links, |it| it.blockers.len());
    let help = "Offsets that the source has taken after a promotion, and that this cluster lacks.";
    (text.gauge("ottla_link_left_offsets", help)).of(links, |link| {
        let promoted = topics(link).filter(|(_, it)| it.phase == Phase::Promoted);
        let partitions = promoted.flat_map(|(topic, _)| topic.linked_partitions());
        partitions
            .filter_map(|(_, it)| it.progress.left_behind())
            .sum::<i64>()
    });
}

fn name_of(image: &Image, report: &LinkReport) -> Option<protocol::Str> {
    Some(image.links().get(report.link_id)?.name.clone())
}

fn state(image: &Image, report: &PartitionReport) -> &'static str {
    let id = TopicPartition::new(report.topic_id, report.partition);
    match image.registration(id).and_then(|it| it.copy()) {
        Some(linked) if !linked.progress.stopped.is_empty() && !linked.topic.is_gone => "stopped",
        _ if !report.problem.is_empty() || !report.refusal.is_empty() => "failing",
        _ if (0..=CURRENT_MS).contains(&report.behind_ms) => "current",
        _ => "behind",
    }
}
