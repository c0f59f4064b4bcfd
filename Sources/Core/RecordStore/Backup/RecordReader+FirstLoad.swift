import RecordModel

extension RestoreProgress {
    /// Ends the restore ID of a first load, with the microseconds since 1970 at which it began.
    package static let loadSuffix = "@load-"

    /// nil for the restore of a backup.
    package var loadStart: UInt64? {
        let suffix = restoreID.utf8.drop { $0 != UInt8(ascii: "@") }
        guard suffix.starts(with: Self.loadSuffix.utf8) else { return nil }
        return UInt64(String(decoding: suffix.dropFirst(Self.loadSuffix.utf8.count), as: UTF8.self))
    }
}

extension RecordReader {
    /// The group began with `spinectl fhir load`. That takes the steps of a restore, but undoes no write.
    package var wasLoaded: Bool { restoreProgress.loadStart != nil }
}
