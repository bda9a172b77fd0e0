//! Compares the tables of two builds that were measured in turns.

use std::fmt::Write;

/// A table of the figures that both builds have: the median of each over its rounds, and their ratio. The rounds
/// are the tables of [`table`](super::table).
#[must_use]
pub fn comparison(name: &str, former: &[String], now: &[String]) -> String {
    let mut text = format!("| figure | {name} | this build | ratio |\n|---|---|---|---|\n");
    for (at, line) in now.first().into_iter().flat_map(|table| table.lines()).enumerate() {
        if let Some((what, _, unit)) = figure(line)
            && let Some((former, now)) = median(former, at, what).zip(median(now, at, what))
        {
            let ratio = if former > 0.0 { format!("{:.2}", now / former) } else { "-".to_owned() };
            // Writing to a String cannot fail.
            let _ = writeln!(text, "| {what} | {former} {unit} | {now} {unit} | {ratio} |");
        }
    }
    text
}

/// What a line of a table measures, its number and its unit.
fn figure(line: &str) -> Option<(&str, f64, &str)> {
    let mut cells = line.split('|').skip(1).map(str::trim);
    let (what, mut words) = (cells.next()?, cells.next()?.split([' ', ',']));
    Some((what, words.next()?.parse().ok()?, words.next().unwrap_or_default()))
}

fn median(rounds: &[String], at: usize, what: &str) -> Option<f64> {
    let figures = rounds.iter().filter_map(|table| figure(table.lines().nth(at)?));
    let mut numbers: Vec<f64> = figures.filter(|it| it.0 == what).map(|it| it.1).collect();
    numbers.sort_by(f64::total_cmp);
    numbers.get(numbers.len() / 2).copied()
}

#[cfg(test)]
mod tests {
    use super::super::{Row, table};
    use super::*;

    #[test]
    fn medians_are_compared_and_words_are_left_out() {
        let round = |ms: u32| {
            table(&[
                Row::plain("edit", format!("{ms} ms"), "-"),
                Row::plain("etcd", "not installed".to_owned(), "-"),
            ])
        };
        let text = comparison("old", &[8, 90, 4].map(round), &[2, 1, 3].map(round));
        assert_eq!(text.lines().skip(2).collect::<Vec<_>>(), ["| edit | 8 ms | 2 ms | 0.25 |"]);
    }
}
