//! Topologies as users write them, run with several partitions.

use std::collections::BTreeMap;

use client::producer::partitioner::partition_of_key;
use ottla_topology::{
    Dropped, Every, Int, Json, Long, MINUTE, Plan, SECOND, Short, TaskOptions, TestDriver,
    TimeWindowed, Topology, Tumbling, TypedTopic, Utf8, Windowed, Within,
};
use serde::{Deserialize, Serialize};

use crate::{numbers, plan, read, send};

#[derive(Clone, Serialize, Deserialize)]
struct Sale {
    country: String,
    cents: i64,
}

fn counts() -> TypedTopic<TimeWindowed<Utf8>, Long> {
    TypedTopic::new("counts", TimeWindowed::new(Utf8, MINUTE), Long)
}

fn shop() -> Plan {
    let t = Topology::new("shop");
    let countries = t.table("countries", TypedTopic::new("customers", Utf8, Utf8));
    t.stream(numbers("orders"))
        .join("with-country", &countries, |cents, country| Sale {
            country,
            cents,
        })
        .group_by("by-country", Utf8, Json::default(), |_, sale| {
            sale.country.clone()
        })
        .window(
            Tumbling::of(MINUTE)
                .grace(10 * SECOND)
                .late_to("late-orders"),
        )
        .count("per-minute")
        .on_close()
        .to(counts());
    t.build().unwrap()
}

fn partitioned(plan: &Plan) -> TestDriver {
    TestDriver::with(plan, 5, TaskOptions::default())
}

#[test]
fn a_shop_counts_the_sales_of_each_country_and_minute() {
    let mut driver = partitioned(&shop());
    let customers = TypedTopic::new("customers", Utf8, Utf8);
    for name in ["ada", "bob", "eve"] {
        driver
            .send(&customers, name.to_owned(), "fr".to_owned(), 0)
            .unwrap();
    }
    for (name, time) in [("ada", 1), ("bob", 69_999), ("eve", 59_999), ("nobody", 2)] {
        send(&mut driver, "orders", name, 100, time);
    }
    assert_eq!(driver.read(&counts()).unwrap(), []);
    send(&mut driver, "orders", "ada", 100, 70_000);
    send(&mut driver, "orders", "eve", 250, 3);
    let minute = Windowed {
        key: "fr".to_owned(),
        start: 0,
        end: 60_000,
    };
    assert_eq!(driver.read(&counts()).unwrap(), [(Some(minute), Some(2))]);
    let late = driver.records("late-orders");
    assert_eq!(late.len(), 1);
    assert_eq!(
        late[0].value.as_deref().unwrap(),
        br#"{"country":"fr","cents":250}"#
    );
    let dropped = BTreeMap::from([
        (("per-minute".to_owned(), Dropped::Late), 1),
        (("with-country".to_owned(), Dropped::Unmatched), 1),
    ]);
    assert_eq!(driver.counters().dropped, dropped);

    for minute in 2..10 {
        send(&mut driver, "orders", "ada", 100, minute * 60_000);
    }
    let partitions: Vec<_> = driver
        .records("counts")
        .iter()
        .map(|it| it.partition)
        .collect();
    assert_eq!(partitions, [Some(partition_of_key(b"fr", 5)); 7]);
}

#[test]
fn a_plan_shows_its_operators() {
    let expected = "\
application shop
subtopology 0
  customers (source): from topic customers
  countries (table): after customers; store countries
  orders (source): from topic orders
  with-country (join): after orders; looks up countries
  select_key-4 (select_key): after with-country
  by-country (repartition): after select_key-4; to topic shop-by-country-repartition
subtopology 1
  by-country-repartition (source): from topic shop-by-country-repartition
  by-country (group): after by-country-repartition
  per-minute (count): after by-country; store per-minute; to topic late-orders
  on_close-9 (on_close): after per-minute
  to-10 (to): after on_close-9; to topic counts
";
    assert_eq!(shop().describe(), expected);
    let picture = shop().mermaid();
    for line in [
        "  n5 --> t2[/\"shop-by-country-repartition\"/]",
        "  t2[/\"shop-by-country-repartition\"/] --> n6",
        "  n1 -.-> n3",
        "  s1[(\"per-minute\")]",
    ] {
        assert!(picture.lines().any(|it| it == line), "{line} in {picture}");
    }
}

#[test]
fn a_plan_describes_its_topics_for_the_broker() {
    let plan = shop();
    let [first, second] = plan.subtopologies() else {
        panic!("{plan:?}");
    };
    assert_eq!(first.source_topics, ["customers", "orders"]);
    assert_eq!(
        first.repartition_sink_topics,
        ["shop-by-country-repartition"]
    );
    assert_eq!(first.copartition_groups.len(), 1);
    assert_eq!(first.copartition_groups[0].source_topics, [0, 1]);
    assert_eq!(second.sink_topics, ["late-orders", "counts"]);
    let topics = [
        &first.changelog_topics,
        &second.repartition_source_topics,
        &second.changelog_topics,
    ];
    let settings = topics.map(|topics| {
        let configs = topics[0]
            .configs
            .iter()
            .map(|(name, value)| format!(" {name}={value}"));
        topics[0].name.clone() + &configs.collect::<String>()
    });
    assert_eq!(
        settings,
        [
            "shop-countries-changelog cleanup.policy=compact message.timestamp.type=CreateTime",
            "shop-by-country-repartition cleanup.policy=delete message.timestamp.type=CreateTime retention.ms=-1 segment.bytes=52428800",
            "shop-per-minute-changelog cleanup.policy=compact,delete message.timestamp.type=CreateTime retention.ms=-1",
        ]
    );
}

#[test]
fn comments_follow_their_articles_across_partitions() {
    let articles = TypedTopic::new("articles", Int, Utf8);
    let comments = TypedTopic::new("comments", Int, Int);
    let t = Topology::new("blog");
    let (titles, article_ids) = (
        t.table("titles", articles.clone()),
        t.table("ids", comments.clone()),
    );
    let counts = article_ids
        .group_by("by-article", Int, Short, |_, article| (*article, 1))
        .count("counts");
    let summaries = titles
        .left_join(&counts, |title, count| {
            format!("{title}: {}", count.unwrap_or(&0))
        })
        .materialize("summaries", Utf8);
    let titled = article_ids.join_foreign(
        "titled",
        &titles,
        |article| *article,
        Utf8,
        |_, title| title.clone(),
    );
    let (summaries, titled) = (summaries.store().unwrap(), titled.store().unwrap());
    let mut driver = partitioned(&t.build().unwrap());
    for comment in 0..20 {
        driver.send(&comments, comment, comment % 2, 0).unwrap();
    }
    for (article, title) in [(0, "draft"), (1, "odd"), (0, "even")] {
        driver
            .send(&articles, article, title.to_owned(), 1)
            .unwrap();
    }
    driver.send(&comments, 0, 1, 2).unwrap();
    driver.send(&comments, 2, None::<i32>, 2).unwrap();
    assert_eq!(driver.get(&summaries, &0).unwrap().unwrap(), "even: 8");
    assert_eq!(driver.get(&summaries, &1).unwrap().unwrap(), "odd: 11");
    for comment in 0..20 {
        let title = if comment == 0 || comment % 2 == 1 {
            "odd"
        } else {
            "even"
        };
        assert_eq!(
            driver.get(&titled, &comment).unwrap().as_deref(),
            (comment != 2).then_some(title)
        );
    }
}

#[test]
fn a_changed_key_is_repartitioned_before_joins_and_processors() {
    let mut driver = partitioned(&plan(|t| {
        let names = t.global_table("names", TypedTopic::new("names", Long, Utf8));
        let seen = t.store("seen", Utf8, Long);
        let named = t
            .stream(numbers("in"))
            .join_global(&names, |_, number| *number, |number, name| (name, number))
            .map(|_, pair| pair)
            .with_formats(Utf8, Long);
        named
            .join_stream(
                "pairs",
                &t.stream(numbers("other")),
                Within::of(SECOND),
                (Utf8, Long, Long),
                |a, b| a + b,
            )
            .to(numbers("sums"));
        let store = seen.clone();
        named
            .process("tally", &[&seen], move |cx, name, _| {
                let count = cx.get(&store, &name)?.unwrap_or(0);
                cx.put(&store, &name, &(count + 1))
            })
            .punctuate(Every::wall_clock(MINUTE), move |cx, _| {
                cx.range(&seen, ..)?
                    .into_iter()
                    .try_for_each(|(name, count)| cx.forward(name, count))
            })
            .to(numbers("tallies"));
    }));
    driver
        .send(
            &TypedTopic::new("names", Long, Utf8),
            7_i64,
            "seven".to_owned(),
            0,
        )
        .unwrap();
    send(&mut driver, "other", "seven", 100, 0);
    for key in ["a", "b", "c", "d"] {
        send(&mut driver, "in", key, 7, 1000);
    }
    assert_eq!(read(&mut driver, "sums"), ["seven=107"; 4]);
    driver.advance_clock(59 * SECOND).unwrap();
    assert_eq!(read(&mut driver, "tallies"), [""; 0]);
    driver.advance_clock(SECOND).unwrap();
    assert_eq!(read(&mut driver, "tallies"), ["seven=4"]);
}

#[test]
fn a_new_key_takes_nothing_from_a_regrouped_aggregate() {
    let mut driver = partitioned(&plan(|t| {
        let counts = t
            .stream(numbers("in"))
            .group_by_key("by-key", Utf8, Long)
            .count("counts");
        let all = counts.group_by("all", Utf8, Long, |_, count| ("keys".to_owned(), *count));
        all.count("keys").to(numbers("out"));
    }));
    for key in ["a", "b", "a", "c"] {
        send(&mut driver, "in", key, 0, 0);
    }
    assert_eq!(
        read(&mut driver, "out"),
        ["keys=1", "keys=2", "keys=2", "keys=3"]
    );
}

#[test]
fn changed_headers_reach_only_the_operators_after_the_processor() {
    let mut driver = partitioned(&plan(|t| {
        let input = t.stream(numbers("in"));
        let marked = input.process("mark", &[], |cx, key, value| {
            cx.headers_mut().push(client::Header::new("mark", None));
            cx.forward(key, value)
        });
        marked.to(numbers("marked"));
        input.to(numbers("plain"));
    }));
    let mut record = numbers("in").record(None, Some(&1)).unwrap();
    record.headers.push(client::Header::new("trace", None));
    driver.pipe(record).unwrap();
    let mut names = |topic| {
        Vec::from_iter(
            driver
                .records(topic)
                .remove(0)
                .headers
                .into_iter()
                .map(|it| it.key),
        )
    };
    assert_eq!(names("marked"), ["trace", "mark"]);
    assert_eq!(names("plain"), ["trace"]);
}
