//! Formats measured values.

/// Three significant digits, with blanks between thousands.
pub fn number(f: f64) -> String {
    match f.abs() {
        a if a >= 100.0 => {
            let digits = format!("{f:.0}");
            let mut text = String::new();
            for (i, digit) in digits.chars().enumerate() {
                if i > 0 && (digits.len() - i).is_multiple_of(3) && !text.ends_with('-') {
                    text.push(' ');
                }
                text.push(digit);
            }
            text
        }
        a if a >= 10.0 => format!("{f:.1}"),
        _ => format!("{f:.2}"),
    }
}
