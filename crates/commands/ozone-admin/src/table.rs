//! Tables on a terminal.

/// A titled table with a frame, as `FormattingCLIUtils` draws it. Every row has as many cells as the header.
pub fn framed(title: &str, header: &[&str], mut rows: Vec<Vec<String>>) -> String {
    rows.insert(0, header.iter().map(|&name| name.to_owned()).collect());
    let longest = |column: usize| {
        rows.iter().filter_map(|row| row.get(column)).map(|cell| cell.chars().count()).max()
    };
    let widths: Vec<usize> =
        (0..header.len()).map(|column| longest(column).unwrap_or(0) + 2).collect();
    let whole = (widths.iter().sum::<usize>() + widths.len()).saturating_sub(1);
    let rule: String = widths.iter().map(|width| format!("+{}", "-".repeat(*width))).collect();
    let title: String = title.chars().take(whole.saturating_sub(2)).collect();
    let mut text = format!("+{}+\n|{title:^whole$}|\n{rule}+\n", "-".repeat(whole));
    for (number, row) in rows.iter().enumerate() {
        for (cell, &width) in row.iter().zip(&widths) {
            text.push_str(&format!("|{cell:^width$}"));
        }
        text.push_str("|\n");
        if number == 0 || number + 1 == rows.len() {
            text.push_str(&format!("{rule}+\n"));
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_is_framed_and_its_cells_stand_in_the_middle() {
        let row = ["host.example", "om1", "LEADER"].map(str::to_owned).to_vec();
        let expected = "\
+---------------------------------+
|       Ozone Manager Roles       |
+--------------+---------+--------+
|  Host Name   | Node ID |  Role  |
+--------------+---------+--------+
| host.example |   om1   | LEADER |
+--------------+---------+--------+
";
        let header = ["Host Name", "Node ID", "Role"];
        assert_eq!(framed("Ozone Manager Roles", &header, vec![row]), expected);
    }
}
