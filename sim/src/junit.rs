//! Writes a result as JUnit XML, which CI services show.
//!
//! Each failure is a test case, and so is each hole. One more case stands for the runs that passed.

use std::fmt::Write as _;

use crate::failure::Failed;
use crate::oracles::name_of;

/// The report of the command `name`.
#[must_use]
pub fn report(name: &str, seconds: f64, failed: &[Failed], holes: &[String]) -> String {
    let failures = failed.len() + holes.len();
    // Writing to a String cannot fail.
    let mut xml = format!(
        "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<testsuites>\n  \
         <testsuite name=\"ottla sim {name}\" tests=\"{}\" failures=\"{failures}\" errors=\"0\" time=\"{seconds:.3}\">\n    \
         <testcase classname=\"sim\" name=\"runs that passed\" time=\"{seconds:.3}\"/>\n",
        failures + 1
    );
    let mut case = |class: &str, name: &str, message: &str, text: &str, page: Option<&String>| {
        let [class, name, message, text] = [class, name, message, text].map(escape);
        let _ = writeln!(
            xml,
            "    <testcase classname=\"sim.{class}\" name=\"{name}\">"
        );
        let _ = writeln!(xml, "      <failure message=\"{message}\">{text}</failure>");
        if let Some(page) = page.map(|it| escape(it)) {
            // GitLab and Jenkins make a link of this.
            let _ = writeln!(xml, "      <system-out>[[ATTACHMENT|{page}]]</system-out>");
        }
        xml.push_str("    </testcase>\n");
    };
    for failed in failed {
        let name = format!("{} seed {:#x}", name_of(&failed.invariant), failed.seed);
        let text = failed.to_string();
        case(
            &failed.invariant,
            &name,
            &failed.detail,
            &text,
            failed.page.as_ref(),
        );
    }
    for hole in holes {
        case("holes", hole, "never exercised", "", None);
    }
    xml + "  </testsuite>\n</testsuites>\n"
}

fn escape(text: &str) -> String {
    // XML has no way to write these.
    let is_forbidden =
        |it: char| (it.is_control() && it != '\n') || matches!(it, '\u{fffe}' | '\u{ffff}');
    (text.replace(is_forbidden, "\u{fffd}"))
        .replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;")
        .replace('"', "&quot;")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_reads_like_this() {
        let failed = Failed {
            seed: 0x1eb,
            invariant: "L3".to_owned(),
            detail: "\"a\0\" has 7 > 5 & 3 < 4".to_owned(),
            commit: "4aa4678".to_owned(),
            scenario: "3 replicas".to_owned(),
            page: Some("failures/0x1eb.html".to_owned()),
            ..Failed::default()
        };
        insta::assert_snapshot!(report("run", 1.5, &[failed], &["fault kill".to_owned()]), @r#"
        <?xml version="1.0" encoding="UTF-8"?>
        <testsuites>
          <testsuite name="ottla sim run" tests="3" failures="2" errors="0" time="1.500">
            <testcase classname="sim" name="runs that passed" time="1.500"/>
            <testcase classname="sim.L3" name="offset-order seed 0x1eb">
              <failure message="&quot;a�&quot; has 7 &gt; 5 &amp; 3 &lt; 4">FAIL offset-order L3  seed 0x1eb  commit 4aa4678
          &quot;a�&quot; has 7 &gt; 5 &amp; 3 &lt; 4
          3 replicas
        open:   failures/0x1eb.html
        </failure>
              <system-out>[[ATTACHMENT|failures/0x1eb.html]]</system-out>
            </testcase>
            <testcase classname="sim.holes" name="fault kill">
              <failure message="never exercised"></failure>
            </testcase>
          </testsuite>
        </testsuites>
        "#);
    }
}
