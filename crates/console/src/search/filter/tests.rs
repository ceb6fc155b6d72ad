//! Examples of each term, and of each mistake.

use records::{Batch, BatchBuilder, Codec, Header, RecordViews};
use types::TimestampMs;

use super::*;

/// The numbers of the records that match.
fn chosen(filter: &str) -> Result<Vec<i32>, String> {
    let mut builder = BatchBuilder::new(Codec::None);
    let trace = [Header::new("trace", Some("abc".into()))];
    for (key, value, headers) in [
        (
            "Ann",
            r#"{"sum":5,"city":"New York","items":[{"id":"7"}]}"#,
            &[][..],
        ),
        (
            "bob",
            r#"{"sum":500.5,"city":"Bern","paid":true,"n":9007199254740993}"#,
            &trace[..],
        ),
        ("Anna", "no JSON, says Bob (NOT sure) in main()", &[][..]),
    ] {
        builder.append(
            TimestampMs(1),
            Some(key.as_bytes()),
            Some(value.as_bytes()),
            headers,
        );
    }
    let body = Batch::parse(&builder.build()).unwrap().body(0).unwrap();
    let (filter, mut scratch) = (Filter::parse(filter)?, Scratch::default());
    let records = RecordViews::new(&body, 3).unwrap().map(Result::unwrap);
    Ok(records
        .filter(|it| {
            let subject = Subject {
                key: it.key,
                value: it.value,
                headers: Some(it),
            };
            filter.matches(&subject, &mut scratch)
        })
        .map(|it| it.offset_delta)
        .collect())
}

#[test]
fn terms_choose_records() {
    for (filter, expected) in [
        ("", &[0, 1, 2][..]),
        ("BOB", &[1, 2]),
        ("key:bob", &[1]),
        ("value:bob", &[2]),
        ("key=Ann", &[0]),
        ("header:trace abc", &[1]),
        ("ann -\"new york\"", &[2]),
        (".sum > 100", &[1]),
        (".sum<=5 .city=\"New York\"", &[0]),
        (".city != Bern", &[0]),
        (".city:york", &[0]),
        (".items[0].id = 7", &[0]),
        (".paid = true", &[1]),
        ("-.paid = true", &[0, 2]),
        (".n = 9007199254740992", &[]),
    ] {
        assert_eq!(chosen(filter).unwrap(), expected, "{filter}");
    }
}

/// Whether a record with this key, value and header `h` matches.
fn finds(filter: &str, [key, value, header]: [Option<&[u8]>; 3]) -> bool {
    let mut builder = BatchBuilder::new(Codec::None);
    let headers = [Header::new("h", header.map(|it| it.to_vec().into()))];
    builder.append(TimestampMs(1), key, value, &headers);
    let body = Batch::parse(&builder.build()).unwrap().body(0).unwrap();
    let view = RecordViews::new(&body, 1).unwrap().next().unwrap().unwrap();
    let subject = Subject {
        key,
        value,
        headers: Some(&view),
    };
    let filter = Filter::parse(filter).unwrap_or_else(|why| panic!("{filter}: {why}"));
    filter.matches(&subject, &mut Scratch::default())
}

/// Each line has a filter, `finds` or `misses`, and a value.
fn check(cases: &str) {
    for case in cases.trim().lines().map(str::trim) {
        let found = case.split_once(" finds ");
        let (filter, value) = found.or(case.split_once(" misses ")).unwrap();
        let record = [None, Some(value.as_bytes()), None];
        assert_eq!(finds(filter, record), found.is_some(), "{case}");
    }
}

#[test]
fn numbers_keep_all_digits() {
    check(
        r#"
        .t = 9400111899223197503550 finds {"t":"9400111899223197503550"}
        .t = 9400111899223197503550 misses {"t":"9400111899223197503551"}
        .t = 9400111899223197503550 misses {"t":9400111899223197503551}
        .t > 0.1 finds {"t":0.10000000000000000000001}
        .t < 1e400 finds {"t":9e399}
        .t = 1200 finds {"t":1.20E+3}
        .t = 0 finds {"t":-0.0}
        .t = "1234" finds {"t":1234}
        .t = 19.9 finds {"t":"19.90"}
        .t = "1.1" misses {"t":"1.10"}
        .t = 1234 misses {"t":"01234"}
        .t = 0e1 misses {"t":"0e2"}
        .t = 07 finds {"t":7}
        .t > "9" finds {"t":"10"}
        .t > 9 misses {"t":"n/a"}
        .t > -5 finds {"t":-4}
        value = 1.5 finds 1.50
        "#,
    );
}

#[test]
fn escapes_and_case_are_only_spelling() {
    check(
        r#"
        Müller finds {"n":"M\u00fcller"}
        müller finds {"n":"M\u00DCLLER"}
        МОСКВА finds москва
        οδος finds ΟΔΟΣ
        ΟΔΟΣ finds οδος
        M\u00fcller finds {"n":"Müller"}
        .n = Müller finds {"\u006e":"M\u00fcller"}
        .n = müller misses {"n":"Müller"}
        .n:ÜLL finds {"n":"M\u00fcller"}
        😀 finds ["\ud83d\ude00"]
        a/b finds ["a\/b"]
        "a<b" finds ["a\u003cb"]
        'say "hi"' finds ["say \"hi\""]
        "say \"hi\"" finds ["say \u0022hi\u0022"]
        nice misses ["a\nice"]
        00fc misses ["\u00fc"]
        ü misses ["\\u00fc"]
        C:\new finds C:\new
        C:\new finds ["C:\\new"]
        "C:\temp\" finds C:\temp\x
        Müller finds INFO {"n":"M\u00fcller"}
        x finds ["\ud83d x\u"]
        "#,
    );
}

#[test]
fn paths_and_operands_mean_what_they_seem_to() {
    check(
        r#"
        .id = 'o-1' finds {"id":"o-1"}
        .id = “o-1” finds {"id":"o-1"}
        value.id==5 finds {"id":5}
        .items[].sku = s1 finds {"items":[{"sku":"s0"},{"sku":"s1"}]}
        .items.sku = s1 finds {"items":[{"sku":"s0"},{"sku":"s1"}]}
        .items[0].sku = s1 misses {"items":[{"sku":"s0"},{"sku":"s1"}]}
        .items[*].sku != s1 misses {"items":[{"sku":"s0"},{"sku":"s1"}]}
        .[1] = b finds ["a","b"]
        .tags = red finds {"tags":["blue","red"]}
        .tags != red finds {"tags":[]}
        .tags != red misses {}
        .tags = [] finds {"tags":[ ]}
        .http.status = 500 finds {"http.status":500}
        ."http.status" = 500 finds {"http.status":500}
        .a["first name"] = Ann finds {"a":{"first name":"Ann"}}
        .a = 1 misses {"a":1,"a":2}
        .a = 1 misses {"a":1} and more
        .a = x value != y value:a .b = 1 b finds {"a":"x","b":1}
        .paid = True finds {"paid":true}
        .note = null finds {"note":null}
        .at > 2026-01-31T12:00:00+01:00 finds {"at":"2026-01-31T11:30:00Z"}
        .at = 2026-01-31T12:00:00Z finds {"at":"2026-01-31T12:00:00.000Z"}
        .at >= 2026-01-31 finds {"at":"2026-01-31T11:30:00Z"}
        status=paid <b> YQ== value.class keys finds status=paid <b> YQ== value.class keys
        "#,
    );
}

#[test]
fn keys_and_headers_are_compared() {
    let long = |it: i64| it.to_be_bytes().to_vec();
    for (filter, data, expected) in [
        ("key = c-1", b"c-1".to_vec(), true),
        ("key = c-1", b"c-10".to_vec(), false),
        ("key != c-1", b"c-10".to_vec(), true),
        ("key = c-1", b"\"c-1\"".to_vec(), true),
        ("key = 1.1", b"1.10".to_vec(), false),
        ("key={\"id\":7}", b"{\"id\":7}".to_vec(), true),
        ("key.id = 7", b"{\"id\":7}".to_vec(), true),
        ("key = 42", long(42), true),
        ("key = 42", long(420), false),
        ("key < -1.5", long(-2), true),
        ("key:9007199254740993", long(9_007_199_254_740_993), true),
        ("key = 7017280452245743464", b"abcdefgh".to_vec(), true),
        ("header.h > 41", long(42), true),
        ("header.h:BC", b"abc".to_vec(), true),
        ("header:h=abc", b"abc".to_vec(), true),
        ("header.other != abc", b"x".to_vec(), false),
        ("value = null", b"x".to_vec(), true),
    ] {
        let record = [Some(&data[..]), None, Some(&data[..])];
        assert_eq!(finds(filter, record), expected, "{filter}");
    }
}

#[test]
fn a_filter_knows_the_fields_that_no_record_has() {
    let filter = Filter::parse(".amout = 1 OR .amount = 1").unwrap();
    for value in [r#"{"amount":2}"#, "{}", "text"] {
        let subject = Subject {
            key: None,
            value: Some(value.as_bytes()),
            headers: None,
        };
        assert!(!filter.matches(&subject, &mut Scratch::default()));
    }
    let Fields {
        found,
        has_other_data,
    } = filter.fields();
    assert_eq!(found, [(".amout", false), (".amount", true)].into());
    assert!(has_other_data);
}

#[test]
fn operators_combine_terms() {
    for (filter, expected) in [
        ("york OR bern", &[0, 1][..]),
        ("ann AND york", &[0]),
        ("ann york OR bern", &[0, 1]),
        ("bern OR york json", &[1]),
        ("(bern OR york) ann", &[0]),
        (" ( bern )OR(york) ", &[0, 1]),
        ("NOT york", &[1, 2]),
        ("NOT york ann", &[2]),
        ("NOT NOT york", &[0]),
        ("NOT(york OR bern)", &[2]),
        ("-(york OR bern) OR key=bob", &[1, 2]),
        ("key:(bob OR york)", &[1]),
        ("(.sum > 100) OR (.city = \"New York\")", &[0, 1]),
        ("\"OR\"", &[0]),
        ("value:OR", &[0]),
        ("ORK", &[0]),
        ("\"(NOT sure)\"", &[2]),
        ("(main() OR bern)", &[1, 2]),
        ("((((((((york))))))))", &[0]),
    ] {
        assert_eq!(chosen(filter).unwrap(), expected, "{filter}");
    }
}

#[test]
fn errors_name_the_mistake() {
    for (filter, message) in [
        ("a OR", "lacks a term after OR"),
        ("OR a", "lacks a term at its start"),
        ("a AND OR b", "lacks a term after AND"),
        ("(NOT)", "lacks a term after NOT"),
        ("a ()", "lacks a term after `(`"),
        ("(a OR b", "`(` that is not closed"),
        ("a OR b)", "`)` without a `(`"),
        ("(key:)", "lacks a word"),
        ("york or bern", "write `OR`"),
        (".a = 1 && .b = 2", "write `AND`"),
        ("not(paid)", "write `NOT`"),
        ("!paid", "write `NOT`"),
        ("-12.5", "negative number"),
        ("status = paid", "begins with a dot"),
        ("amount>100", "begins with a dot"),
        ("$.id==5", "begins with a dot"),
        ("\"status\": \"paid\"", "goes on after its quotes"),
        (".id = o-*", "wildcard"),
        (".city = New York", "two things"),
        (".at > 2026-01-31 12:00", "two things"),
        (".sum > 1,000", "write a number"),
        (".sum => 5", "the operators are"),
        (".id = [1,2]", "one item"),
        ("key = {\"id\": 7}", "ends at a blank"),
        ("..id = 1", "is no path"),
        (".items[-1] = 1", "is no path"),
        (".items[0:2] = 1", "is no path"),
        (".sum ~ 5", "needs a comparison"),
        (&"(".repeat(1_000), "nested 8 deep"),
        (&"NOT ".repeat(400), "nested 8 deep"),
        (&["a"; 17].join(" OR "), "16 terms"),
    ] {
        let error = chosen(filter).unwrap_err();
        assert!(error.contains(message), "{filter}: {error}");
    }
}

#[test]
fn mistakes_are_refused() {
    for filter in ["\"open", "key:", "- a", ".sum", ".sum >", &"a ".repeat(17)] {
        assert!(chosen(filter).is_err(), "{filter}");
    }
}
