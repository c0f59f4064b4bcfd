import Primitives

/// What a replica's effect digest was at an index that it has applied.
package struct DigestMark: Hashable, Sendable {
    package var index: LogIndex
    package var digest: EffectDigest

    package init(index: LogIndex, digest: EffectDigest) {
        self.index = index
        self.digest = digest
    }
}

/// A replica's effect digests at some of the indexes that it has applied: the last eight, the last
/// eight of those that eight divides, and so on. Replicas that are thousands of entries apart still
/// find an index that both remember, for less than a kilobyte each.
package struct DigestTrail: Hashable, Sendable {
    private static let stepBits = 3
    private static let marksPerLevel = 1 << stepBits
    /// The highest steps over 32,768 entries: eight of them reach further back than one replica may lag
    /// behind another that applies what both have in their logs.
    private static let levels = 6

    /// Level by level; at index zero where there is none.
    private var marks: [DigestMark]

    package init(_ first: [DigestMark] = []) {
        let none = DigestMark(index: .zero, digest: EffectDigest())
        marks = Array(repeating: none, count: Self.levels * Self.marksPerLevel)
        for mark in first { note(mark) }
    }

    package mutating func note(_ mark: DigestMark) {
        guard mark.index > .zero else { return }
        for level in 0..<Self.levels {
            let shift = UInt64(level * Self.stepBits)
            guard mark.index.rawValue & (1 << shift - 1) == 0 else { return }
            let place =
                Int(truncatingIfNeeded: mark.index.rawValue >> shift) & (Self.marksPerLevel - 1)
            let slot = level * Self.marksPerLevel + place
            // A question about long ago may be answered after newer ones.
            if marks[slot].index <= mark.index { marks[slot] = mark }
        }
    }

    package func digest(at index: LogIndex) -> EffectDigest? {
        guard index > .zero else { return nil }
        return marks.first { $0.index == index }?.digest
    }

    /// The newest of each level, the newest of all first: what others are told.
    package var newest: [DigestMark] {
        var found: [DigestMark] = []
        for level in 0..<Self.levels {
            let range = level * Self.marksPerLevel..<(level + 1) * Self.marksPerLevel
            guard let mark = marks[range].max(by: { $0.index < $1.index }), mark.index > .zero,
                mark != found.last
            else { continue }
            found.append(mark)
        }
        return found
    }

    /// To somebody who has told these: what this one had there as well, so that one who lags, or is ahead,
    /// learns of a place that both remember.
    package func answer(to asked: [DigestMark]) -> [DigestMark] {
        let newest = newest
        return newest
            + asked.compactMap { mark in
                guard !newest.contains(where: { $0.index == mark.index }) else { return nil }
                return digest(at: mark.index).map { DigestMark(index: mark.index, digest: $0) }
            }
    }

    /// The latest place that both remember alike, and the first that they do not.
    func comparison(with other: DigestTrail) -> (agreed: LogIndex?, parted: LogIndex?) {
        var (agreed, parted): (LogIndex?, LogIndex?)
        for mark in marks {
            guard let found = other.digest(at: mark.index) else { continue }
            if found == mark.digest {
                agreed = max(agreed ?? .zero, mark.index)
            } else {
                parted = min(parted ?? mark.index, mark.index)
            }
        }
        return (agreed, parted)
    }

    /// Whether so many others had one and the same digest somewhere, and this one another.
    func isContradicted(by others: [DigestTrail], count needed: Int) -> Bool {
        marks.contains { mark in
            var counts: [EffectDigest: Int] = [:]
            for other in others {
                guard let digest = other.digest(at: mark.index), digest != mark.digest else {
                    continue
                }
                counts[digest, default: 0] += 1
            }
            return counts.values.contains { $0 >= needed }
        }
    }
}
