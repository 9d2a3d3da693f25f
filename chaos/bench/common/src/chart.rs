//! One chart of all ratios of rates in the tables of a page.

const ROW_PX: usize = 16;
/// Where a ratio of 1 lies; the labels end before it.
const PAR_PX: f64 = 400.0;
const DOUBLING_PX: f64 = 55.0;

/// An SVG with a bar for each rate in `page`, on a logarithmic scale, under the heading of its section.
pub fn chart(page: &str) -> String {
    let (mut rows, mut heading) = (Vec::new(), None);
    for line in page.lines() {
        heading = line.strip_prefix("## ").or(heading);
        let Some((name, ratio)) = rate(line) else { continue };
        if let Some(heading) = heading.take() {
            rows.extend([String::new(), format!(r#"<text x="8" font-weight="bold">{}</text>"#, escaped(heading))]);
        }
        let end = PAR_PX + ratio.log2() * DOUBLING_PX;
        let (left, right, color) = if ratio < 1.0 { (end, PAR_PX, "#d95f02") } else { (PAR_PX, end, "#1b7fb8") };
        rows.push(format!(
            r#"<text x="16">{}</text><path d="M{left:.0} -4H{right:.0}" stroke="{color}" stroke-width="11"/><text x="{right:.0}" dx="4">{ratio:.1}</text>"#,
            escaped(name)
        ));
    }
    let placed = |(row, at): (&String, usize)| format!("<g transform=\"translate(0 {})\">{row}</g>\n", at * ROW_PX);
    format!(
        r#"<svg xmlns="http://www.w3.org/2000/svg" width="760" height="{}" font-family="sans-serif" font-size="11">
<rect width="100%" height="100%" fill="white"/>
<text x="8" y="18" font-size="13">Keelstone's rate as a multiple of its peer's (logarithmic; bars begin at 1)</text>
{}</svg>
"#,
        (rows.len() + 2) * ROW_PX,
        rows.iter().zip(2..).map(placed).collect::<String>()
    )
}

/// The name and the ratio of a row of requests, or of a single figure of pods a second.
fn rate(line: &str) -> Option<(&str, f64)> {
    let cells: Vec<&str> = line.strip_prefix("| ")?.strip_suffix(" |")?.split(" | ").collect();
    let ratio = cells.get(1)?.split_once(" = ")?.1.parse().ok().filter(|ratio| *ratio > 0.0)?;
    (cells.len() == 6 || cells[0].ends_with("pods/s")).then_some((cells[0], ratio))
}

fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;")
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_chart_of_the_docs_shows_their_tables() {
        let page = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../docs/reference/benchmarks.md");
        let (chart, file) = (super::chart(&std::fs::read_to_string(&page).unwrap()), page.with_extension("svg"));
        if std::env::var_os("UPDATE_GOLDEN").is_some() {
            std::fs::write(&file, &chart).unwrap();
        }
        assert!(std::fs::read_to_string(file).unwrap() == chart, "UPDATE_GOLDEN=1 draws the chart anew");
    }
}
