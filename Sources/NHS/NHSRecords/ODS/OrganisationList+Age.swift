import FHIRCore

/// ODS's files do not state when they were made, so their age is judged by the dates in their rows
/// (docs/reference/ods.md, "The age of a file").
extension OrganisationList {
    /// A few rows can go for years without a change, so fewer than this show no date.
    package static let datedRowsMin = 1_000
    /// An older list lacks too many new organisations to refuse a code that it does not have.
    private static let currentDaysMax: Int64 = 62
    /// A dated file may be this much older than the content that it replaces. The estimate can be weeks out.
    private static let stepBackDaysMax: Int64 = 31
    /// A file that reopens more organisations is suspect, whatever its date.
    private static let reopenedMax = 100
    private static let codesShownMax = 5

    /// As docs/reference/ods.md names it.
    package func state(at now: UInt64) -> String {
        if organisations.isEmpty { return "empty" }
        return completed == nil ? "partial" : isCurrent(at: now) ? "complete" : "outdated"
    }

    /// Whether a code that it lacks is refused.
    package func isCurrent(at now: UInt64) -> Bool {
        guard let completed, let time = DateInterval(dated ?? completed) else { return false }
        return Int64(clamping: now) < time.lower + Self.currentDaysMax * Calendar.microsecondsPerDay
    }

    /// The latest day that several of the rows have reached, so that a few mistyped dates do not count.
    /// A national file has new dates on most days, and a part of one has fewer.
    ///
    /// - Parameter today: later dates are plans or mistakes.
    /// - Returns: nil if the rows are too few, or have no dates.
    static func contentDate(of rows: some Collection<Organisation>, on today: String) -> String? {
        guard rows.count >= datedRowsMin else { return nil }
        let days: [String] = rows.map { $0.latestChange(on: today) }.sorted(by: >)
        let day = days[min(max(rows.count / 1_000, 2), 10) - 1]
        return day.isEmpty ? nil : day
    }

    /// For a list that was stored without a date. Rows that an old file left as they were can be newer
    /// than it, and so can those of later extracts, so only the imports that led up to `completed` count.
    var dateOfLatestImports: String? {
        guard let completed else { return nil }
        let rows: [Organisation] = organisations.values.filter { $0[.updated] <= completed }
        let times: [String] = rows.map { $0[.updated] }.sorted(by: >)
        guard let start = times.dropFirst(Self.datedRowsMin - 1).first else { return nil }
        return Self.contentDate(
            of: rows.filter { $0[.updated] >= start }, on: String(completed.prefix(10)))
    }

    /// Why the file seems older than the list, with the effects of importing it; nil if it does not.
    ///
    /// - Parameter fileDate: its `contentDate`.
    /// - Parameter isWhole: an extract may have only old rows, so its date shows only that it is no older.
    func stepBack(
        to file: OrganisationFile, dated fileDate: String?, isWhole: Bool, counts: Counts,
        on today: String
    ) -> String? {
        let reach: String = fileDate.map { Self.day($0, plus: Self.stepBackDaysMax) } ?? ""
        let cause: String
        if isWhole, let fileDate, let dated, reach < dated {
            cause = "its content dates from \(fileDate), and the list's from \(dated)"
        } else if let (old, new) = firstUndoneChange(by: file, after: reach, on: today) {
            let days: [String] =
                [max(fileDate ?? "", new.latestChange(on: today))]
                + [old.latestChange(on: today)]
            let shown: [String] = days.map { $0.isEmpty ? "no date" : $0 }
            cause =
                "it has \(new.code) as \(new[.status]) (\(shown[0])), and the list has it as \(old[.status]) (\(shown[1]))"
        } else if counts.reopened.count > Self.reopenedMax {
            cause = "it reopens more than \(Self.reopenedMax) organisations"
        } else {
            return nil
        }
        return "The file seems older than the list \(kind.rawValue): \(cause). "
            + "Organisations that it would reopen: \(Self.naming(counts.reopened)); that it would close: \(counts.closed)"
    }

    /// The number of codes, and the first few.
    package static func naming(_ codes: [String]) -> String {
        guard !codes.isEmpty else { return "0" }
        let shown: String = codes.prefix(codesShownMax).joined(separator: ", ")
        return "\(codes.count) (\(shown)\(codes.count > codesShownMax ? ", ..." : ""))"
    }

    /// The lowest code that the file opens or closes, although the stored row's last change is after `reach` and the new row is no newer.
    private func firstUndoneChange(by file: OrganisationFile, after reach: String, on today: String)
        -> (old: Organisation, new: Organisation)?
    {
        for code in file.organisations.keys.sorted() {
            guard let old = organisations[code], let new = file.organisations[code] else {
                continue
            }
            let (stored, given) = (old.latestChange(on: today), new.latestChange(on: today))
            guard reach.isEmpty || reach < stored else { continue }
            if new.reopens(old, on: today) ? given <= stored : new.closes(old) && given < stored {
                return (old, new)
            }
        }
        return nil
    }

    private static func day(_ day: String, plus days: Int64) -> String {
        let start: Int64 = DateInterval(day)?.lower ?? 0
        return Moment.day(
            microseconds: UInt64(clamping: start + days * Calendar.microsecondsPerDay))
    }
}

extension Organisation {
    func closes(_ old: Organisation) -> Bool { status == .closed && old.status != .closed }

    /// Withdrawing a closure that lies ahead counts too.
    func reopens(_ old: Organisation, on today: String) -> Bool {
        old.status == .closed && status != .closed
            || old.isClosed(on: today) && !isClosed(on: today)
    }

    /// The last day up to `today` on which it opened, joined its parent or closed; empty if there is none.
    /// The close date of an open organisation was only a plan when the file was made.
    fileprivate func latestChange(on today: String) -> String {
        let days: [String] = [self[.opened], self[.joined], status == .closed ? self[.closed] : ""]
        return days.filter { $0 <= today }.max() ?? ""
    }
}
