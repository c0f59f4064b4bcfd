extension LogCorruption.Reason: CustomStringConvertible {
    package var description: String {
        switch self {
        case .segmentHeader: "invalid segment header"
        case .segmentMissing: "missing segment"
        case .segmentShort: "truncated segment"
        case .sectorRotten: "damaged sector"
        case .syncedSectorLost: "a synced sector is lost"
        case .contradiction: "contradictory records"
        case .recordMismatch: "a record does not match the index"
        case .entriesMissing: "missing entries"
        case .repairPending: "an earlier loss is not repaired yet"
        case .entryDamaged: "damaged entry"
        }
    }
}
