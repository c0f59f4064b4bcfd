import Primitives
import RecordModel

/// Compares what the source reads back from its disk with the sum of what the partitions do.
extension PartitionMove {
    /// Covers the first copy.
    mutating func verifyVersions() throws {
        while let lower = targets.verified.nextKey,
            let keys = MovedKey.compared.compactMap(
                KeyInterval(lower: lower, upper: nil).intersection
            ).first
        {
            let expected = try source.digest(
                of: keys, targets.copy, pagesMax: targets.pagesPerRound)
            let read = KeyInterval(lower: keys.lower, upper: expected.nextKey ?? keys.upper)
            var found = TransferPage()
            for target in targets.all {
                let part = try target.party.digest(of: read, targets.copy)
                found.count += part.count
                found.digest.add(part.digest)
            }
            guard try agree(expected, found) else { continue }
            targets.verified.nextKey = read.upper
            try targets.save()
            try report(.verifying)
        }
    }

    /// Catches up, and covers the changes since the last call.
    mutating func verifyChanges() throws {
        try catchUp()
        while case let start = targets.verified.revision, start < targets.revision {
            var (expected, found) = (TransferPage(), TransferPage())
            let end = try source.forEachChange(
                after: start, through: targets.revision, pagesMax: targets.pagesPerRound
            ) { if MovedKey($0.key) == .placed { expected.add($0, .digest) } }.through
            for target in targets.all {
                try target.party.forEachChange(after: start, through: end) {
                    if MovedKey($0.key) == .placed { found.add($0, .digest) }
                }
            }
            guard try agree(expected, found) else { continue }
            targets.verified.revision = end
            try targets.save()
            if end < targets.revision { try report(.verifying) }
        }
    }

    /// - Returns: false if an expunge, which has now been copied, may explain a difference.
    private mutating func agree(_ expected: TransferPage, _ found: TransferPage) throws -> Bool {
        if expected.count == found.count, expected.digest == found.digest { return true }
        if try catchUp() { return false }
        try targets.checkOwned()
        throw TransferFailure.startAgain("the records of the two bases differ")
    }
}
