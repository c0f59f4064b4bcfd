import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel
import RecoveryRepository

/// Finds the honest writes that were made while their patient was in a merge that is excluded, or was undone later.
///
/// Such a write may have been meant for the other person. It receives the versions of one record after the other.
final class WrongMerges {
    private struct Merge {
        var survivor: String
        /// The sort keys of both patients.
        var patients: [Bytes]
        var start: UInt64
        var isExcluded: Bool
    }

    private let clean: UTCTime
    /// By patient. A patient's merges precede their writes.
    private let sorted: ExternalSorter
    private var hasMerges: Bool = false
    /// Of the Patient whose versions are being taken.
    private var open: Merge?
    /// The survivors of its excluded merges, which an earlier revert may have brought back.
    private var forged: Set<String> = []

    init(after clean: UTCTime, scratch: String) {
        (self.clean, sorted) = (clean, ExternalSorter(scratch: scratch))
    }

    func take(_ version: RecordVersion, of name: RecordName, isBase: Bool, isExcluded: Bool) throws
    {
        guard name.keyspace.isFHIR, let resource = ResourceKey(name.key) else { return }
        let time: UInt64 = version.timestamp.microseconds
        let isLaterAndHonest: Bool =
            !isBase && !isExcluded && time > clean.microseconds
            && version.authorship.kind != .revert
        guard isLaterAndHonest || resource.type == "Patient" else { return }
        let tree: JSONObject? = version.content.flatMap { try? JSONParser.parse($0.value) }?.object
        var names: Set<String> = []
        if let tree {
            let mentions = PatientMentions(in: tree)
            names = mentions.ids.union(mentions.numbers)
        }
        if resource.type == "Patient" {
            names = Set(tree.map(PatientMentions.numbers) ?? []).union([resource.id])
            let survivor: String? = tree.flatMap(PatientIdentity.successor)
            if let merge = open, merge.survivor != survivor {
                // A deletion ends the record, and does not say that the merge was wrong.
                let isUndone: Bool = !isExcluded && tree != nil && time > clean.microseconds
                if merge.isExcluded || isUndone { try add(merge, until: time) }
                open = nil
            }
            if let survivor, open == nil {
                if isExcluded {
                    forged.insert(survivor)
                } else if version.authorship.kind != .revert {
                    forged.remove(survivor)
                }
                open = Merge(
                    survivor: survivor,
                    patients: names.union([survivor]).map { Self.sortKey($0, in: name.keyspace) },
                    start: time, isExcluded: forged.contains(survivor))
            }
        }
        guard isLaterAndHonest else { return }
        var write = Differences.Write(version)
        write.microseconds = version.authorship.first?.time.microseconds ?? time
        let value: Bytes = write.encoded + name.encoded
        for patient in names {
            try sorted.add(
                key: (Self.sortKey(patient, in: name.keyspace) + [1])[...], value: value[...])
        }
    }

    func finishRecord() throws {
        forged = []
        if let merge = open.take(), merge.isExcluded { try add(merge, until: .max) }
    }

    /// An NHS number names the same person in every base.
    private static func sortKey(_ patient: String, in base: KeyspaceID) -> Bytes {
        let isNumber: Bool =
            patient.utf8.count == 10 && patient.utf8.allSatisfy { 0x30...0x39 ~= $0 }
        var writer = ByteWriter()
        writer.writeLengthPrefixed(Bytes((isNumber ? patient : "\(base)/\(patient)").utf8))
        return writer.bytes
    }

    private func add(_ merge: Merge, until end: UInt64) throws {
        var writer = ByteWriter()
        writer.write(merge.start)
        writer.write(end)
        for patient in merge.patients {
            try sorted.add(key: (patient + [0])[...], value: writer.bytes[...])
        }
        hasMerges = true
    }

    func report(to differences: Differences) throws {
        guard hasMerges else { return }
        let cursor: ExternalSorter.Cursor = try sorted.cursor()
        var (patient, times): (ArraySlice<UInt8>, RangeSet<UInt64>) = ([], RangeSet())
        while let (key, value) = try cursor.next() {
            if key.dropLast() != patient { (patient, times) = (key.dropLast(), RangeSet()) }
            var reader = ByteReader(value)
            guard key.last == 1 else {
                let start: UInt64 = try reader.read(UInt64.self, "start")
                let end: UInt64 = try reader.read(UInt64.self, "end")
                // The transactions that merge and unmerge are not within the merge.
                if start < end { times.insert(contentsOf: start + 1..<end) }
                continue
            }
            let write = try Differences.Write(decoding: &reader)
            guard times.contains(write.microseconds) else { continue }
            try differences.add(
                .doubtful, RecordName(decoding: value.suffix(reader.remaining)), by: write,
                note: "it was written during a merge of its patient that is excluded or was undone")
        }
    }
}
