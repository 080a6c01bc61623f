//! Detects numbers in a table whose point or comma may be either a decimal mark or a thousands separator.

/// The use of points and commas in the numbers of some columns.
#[derive(Debug, Default)]
pub(super) struct Marks {
    has_integer: bool,
    point: Usage,
    comma: Usage,
}

/// How one mark, the point or the comma, was used.
#[derive(Debug, Default)]
struct Usage {
    /// The first number that has it where a thousands separator would be, such as 1,250.
    grouped: Option<String>,
    /// Whether some number has it elsewhere, which makes it a decimal mark.
    is_decimal: bool,
}

impl Usage {
    fn add(&mut self, later: Usage) {
        self.grouped = self.grouped.take().or(later.grouped);
        self.is_decimal |= later.is_decimal;
    }

    fn occurs(&self) -> bool {
        self.is_decimal || self.grouped.is_some()
    }

    fn ambiguous(&self, other: &Usage, beside_integers: bool) -> Option<&str> {
        let is_unclear = other.occurs() || beside_integers && !self.is_decimal;
        self.grouped.as_deref().filter(|_| is_unclear)
    }
}

impl Marks {
    /// Adds what later cells showed.
    pub(super) fn add(&mut self, later: Marks) {
        self.has_integer |= later.has_integer;
        self.point.add(later.point);
        self.comma.add(later.comma);
    }

    pub(super) fn see_integer(&mut self) {
        self.has_integer = true;
    }

    /// Notes a cell, if it is a number.
    pub(super) fn see(&mut self, cell: &str) {
        let is_digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
        let number = cell.strip_prefix(['-', '+']).unwrap_or(cell);
        self.has_integer |= is_digits(number);
        for (mark, usage) in [('.', &mut self.point), (',', &mut self.comma)] {
            let parts = number.split_once(mark);
            let Some((units, rest)) = parts.filter(|(units, rest)| is_digits(units) && is_digits(rest))
            else {
                continue;
            };
            if units.len() <= 3 && !units.starts_with('0') && rest.len() == 3 {
                usage.grouped.get_or_insert_with(|| cell.to_owned());
            } else {
                usage.is_decimal = true;
            }
        }
    }

    /// A number such as 1.250 that may mean 1250. Spreadsheets that group thousands with a point separate their cells
    /// by semicolons or tabs.
    pub(super) fn ambiguous_point(&self, separator: u8) -> Option<&str> {
        let may_group = self.has_integer && matches!(separator, b';' | b'\t');
        self.point.ambiguous(&self.comma, may_group)
    }

    /// A number such as 1,250 that may mean 1250.
    pub(super) fn ambiguous_comma(&self) -> Option<&str> {
        self.comma.ambiguous(&self.point, self.has_integer)
    }
}
