import Primitives

/// How many live keys a shard has, part by part, as far as counts have gone through them: etcd's answers
/// say how many keys a range has, whatever they show of it, and `current` keeps no counts
/// (docs/formats/record-tables.md). Held in memory, and kept on disk for the next start now and then. What it
/// does not know is walked, so that no answer depends on what it knows.
///
/// Parts follow each other without gaps. A walk teaches counts of a moment that may have passed; the newest
/// changes bring them to the present, and back to the moment of whoever asks.
///
/// Invariants:
/// 1. The first part begins where `rows` do, each behind the one before, and there are `partsMax` at most.
/// 2. A known count is that of the shard after all that was noted.
/// 3. No two neighbours belong together: those that are known have more than `keysPerPart` keys between
///    them, and nobody keeps a quarter of that beside a part that is not known.
struct KeyCounts: Sendable {
    struct Part: Hashable, Sendable {
        /// A key of the engine. The part ends where the next begins.
        var lower: Bytes
        /// nil: not known.
        var count: Int?
    }

    /// What is known of a range.
    struct Survey: Sendable {
        let asked: RawRange
        /// In the parts that are known and lie in the range whole.
        fileprivate(set) var count = 0
        /// The rest of the range, in order; each piece lies in one part.
        fileprivate(set) var unknown: [RawRange] = []
        /// What a walk of the rest should cut it into.
        let keysPerPart: Int
        fileprivate let recent: RecentKeyChanges
    }

    /// Table `current` of the shard.
    let rows: RawRange
    let limits: KeyCountLimits
    private(set) var parts: [Part]
    private(set) var keysPerPart: Int
    private(set) var recent: RecentKeyChanges
    /// It is forgotten whenever the counts are.
    var empty: EmptyRanges
    /// Until batches have written so many bytes more, and until this time of the entries' clock, in
    /// microseconds, what is kept on disk will do.
    private var bytesUntilKept = 0
    private var timeUntilKept: UInt64 = 0

    /// Knows nothing.
    ///
    /// - Parameter index: the entry that the shard stands at.
    init(of rows: RawRange, after index: LogIndex, _ limits: KeyCountLimits) {
        precondition(limits.keysPerPart > 0 && limits.partsMax > 0, "\(limits)")
        self.rows = rows
        self.limits = limits
        parts = [Part(lower: rows.lower, count: nil)]
        keysPerPart = limits.keysPerPart
        recent = RecentKeyChanges(after: index, bytesMax: limits.recentBytesMax)
        empty = EmptyRanges(after: index)
    }

    mutating func forget() {
        parts = [Part(lower: rows.lower, count: nil)]
        keysPerPart = limits.keysPerPart
        bytesUntilKept = 0
        empty.forget()
    }

    // MARK: Changes

    /// To be told of every change, in order, before a view of the shard can show it.
    mutating func note(_ changes: ArraySlice<KeyChange>) {
        for change in changes {
            recent.append(change)
            let place = parts.place(of: change.row)
            guard let before = parts[place].count else { continue }
            let count = before + change.difference
            guard count >= 0 else {
                // Rows were lost or came back without an entry: a damaged disk.
                forget()
                continue
            }
            parts[place].count = count
            if change.difference < 0 { join(place - 1, through: place + 1) }
        }
    }

    // MARK: Questions

    /// - Parameter asked: within `rows`, not empty.
    func survey(_ asked: RawRange) -> Survey {
        var survey = Survey(asked: asked, keysPerPart: keysPerPart, recent: recent)
        let first = parts.place(of: asked.lower)
        var last = parts.place(of: asked.upper)
        if parts[last].lower == asked.upper { last -= 1 }
        for place in first...last {
            let isCut =
                place == first && parts[place].lower != asked.lower
                || place == last && upper(of: place) != asked.upper
            if !isCut, let count = parts[place].count {
                survey.count += count
            } else {
                survey.unknown.append(
                    RawRange(
                        lower: place == first ? asked.lower : parts[place].lower,
                        upper: place == last ? asked.upper : upper(of: place)))
            }
        }
        return survey
    }

    private func upper(of place: Int) -> Bytes {
        place + 1 < parts.count ? parts[place + 1].lower : rows.upper
    }

    // MARK: Learning

    /// Takes the counts of parts that follow each other. What is left of the part that they lie in keeps
    /// its count where it is on one side of them; on both sides nobody knows how much is on which. Only
    /// parts that have become large get there: what is forgotten has mostly come since it was counted.
    ///
    /// - Parameters:
    ///   - learned: of a moment when the changes below `number` had been made.
    ///   - end: where the last of them ends.
    /// - Returns: false when too much has changed since.
    mutating func learn(_ learned: [Part], upTo end: Bytes, from number: Int) -> Bool {
        guard number >= recent.start else { return false }
        var learned = learned
        learned.add(recent, from: number, upTo: end)
        let place = parts.place(of: learned[0].lower)
        let old = parts[place]
        let oldUpper = upper(of: place)
        // Another walk has come first.
        if oldUpper.precedes(end) { return true }
        if let count = old.count, count <= 2 * keysPerPart { return true }

        let total = learned.reduce(0) { $0 + ($1.count ?? 0) }
        let rest = old.count.map { $0 - total }
        guard rest ?? 0 >= 0, learned.allSatisfy({ $0.count ?? 0 >= 0 }) else {
            // As in `note`.
            forget()
            return false
        }
        let beginsIt = learned[0].lower == old.lower
        let endsIt = oldUpper == end
        if !beginsIt { learned.insert(Part(lower: old.lower, count: endsIt ? rest : nil), at: 0) }
        if !endsIt { learned.append(Part(lower: end, count: beginsIt ? rest : nil)) }
        parts.replaceSubrange(place...place, with: learned)
        join(place - 1, through: place + learned.count)
        while parts.count > limits.partsMax { enlargeParts() }
        return true
    }

    private mutating func enlargeParts() {
        keysPerPart *= 2
        join(0, through: parts.count - 1)
    }

    /// Makes one of neighbours that belong together.
    ///
    /// - Parameters: places, which may lie beyond the parts.
    private mutating func join(_ first: Int, through last: Int) {
        let last = min(last, parts.count - 1)
        var kept = max(first, 0)
        for place in (kept + 1)..<max(last + 1, kept + 1) {
            let (one, other) = (parts[kept].count, parts[place].count)
            if belongTogether(one, other) {
                if let one, let other {
                    parts[kept].count = one + other
                } else {
                    parts[kept].count = nil
                }
            } else {
                kept += 1
                if kept < place { parts[kept] = parts[place] }
            }
        }
        if kept < last { parts.removeSubrange((kept + 1)...last) }
    }

    func belongTogether(_ one: Int?, _ other: Int?) -> Bool {
        switch (one, other) {
        case (let one?, let other?): one + other <= keysPerPart
        case (let known?, nil), (nil, let known?): known * 4 < keysPerPart
        case (nil, nil): true
        }
    }

    // MARK: The next start

    /// Whether a batch is to keep on disk what is known. To be asked once for each, when its changes have
    /// been noted.
    ///
    /// - Parameters:
    ///   - bytes: what it writes.
    ///   - time: of its last entry.
    mutating func isToBeKept(after bytes: Int, at time: HybridTimestamp) -> Bool {
        bytesUntilKept -= bytes
        guard bytesUntilKept <= 0 || time.microseconds >= timeUntilKept else { return false }
        bytesUntilKept = limits.keptEveryBytes
        timeUntilKept = time.microseconds + limits.keptEverySeconds * 1_000_000
        return true
    }

    /// All of them, or larger ones within `keptBytesMax`. Empty where nothing is known.
    var partsToKeep: [Part] {
        guard parts.contains(where: { $0.count != nil }) else { return [] }
        var counts = self
        while counts.keptBytes > limits.keptBytesMax, counts.parts.count > 1 {
            counts.enlargeParts()
        }
        return counts.parts
    }

    /// What the parts take on disk, or a little more.
    private var keptBytes: Int { parts.reduce(0) { $0 + $1.lower.count + 8 } }
}

extension KeyCounts.Survey {
    /// What is known of the range as a view at this entry sees it. nil: too much has changed since.
    func count(at index: LogIndex) -> Int? {
        guard let first = recent.first(after: index) else { return nil }
        var count = count
        for number in first..<recent.end {
            let change = recent[number]
            if asked.contains(change.row), !isUnknown(change.row) { count -= change.difference }
        }
        // Less than nothing: see `KeyCounts.note`.
        return count < 0 ? nil : count
    }

    private func isUnknown(_ row: Bytes) -> Bool {
        let low = binarySearch(from: 0, to: unknown.count) { row.precedes(unknown[$0].upper) }
        return low < unknown.count && unknown[low].contains(row)
    }
}

extension [KeyCounts.Part] {
    /// - Parameter row: not below the first part.
    func place(of row: Bytes) -> Int {
        binarySearch(from: 1, to: count) { row.precedes(self[$0].lower) } - 1
    }

    /// Brings counts to the present.
    ///
    /// - Parameter end: where the last part ends.
    mutating func add(_ changes: RecentKeyChanges, from number: Int, upTo end: Bytes) {
        let rows = RawRange(lower: self[0].lower, upper: end)
        for number in number..<changes.end {
            let change = changes[number]
            if rows.contains(change.row) {
                self[place(of: change.row)].count? += change.difference
            }
        }
    }
}
