import FHIRCore
import FHIRSearch
import Primitives
import RecordModel
import RecoveryRepository

/// A record that awaits a person, with all its findings, holds and marks.
package struct OpenRecord {
    package var keyspace: KeyspaceID
    package var key: Bytes
    /// The most urgent first.
    package var findings: [(kind: Account.Kind, note: String)] = []
    /// The holds on it, and the marks that stand for its writes.
    package var holds: [(hold: RecoveryHold, partition: Int)] = []
    /// Ids or NHS numbers.
    package var patients: Set<String> = []
    /// The elements that differ, as text. A restricted resource's are not quoted.
    package var present: String = ""
    package var clean: String = ""
    /// It was listed for review, and somebody has corrected it since.
    package var isCorrected: Bool = false
    /// The timestamp of the newest write that a finding is about.
    package var causeMicroseconds: UInt64 = 0
    /// The timestamp of its newest version, in the archive or the cluster.
    package var newestMicroseconds: UInt64 = 0
    /// Set if it is unaccounted for, and one write can correct it without the loss of an honest one.
    package var repair: Repair?

    package struct Repair {
        package var group: KeyspaceID
        /// The present `modRevision`; 0 if the record is absent.
        package var expected: Int64
        /// nil deletes the record.
        package var record: Record?
    }

    package var isUnaccounted: Bool { findings.contains { $0.kind == .unaccounted } }
}

/// The last pass of a reconciliation: it joins the findings that await a person with the holds, the marks and the
/// versions of their records, so that each record is reported once.
package final class OpenRecords {
    private struct Subject {
        var record: OpenRecord
        var values: RecordValues
        /// The cluster's groups that may have its versions, the likeliest first.
        var groups: ArraySlice<KeyspaceID> = []
    }

    private struct Request: Hashable {
        var group: KeyspaceID
        var depth: Int
    }

    private static let batchMax: Int = 128
    /// Of an unaccounted record's versions, among which its last honest one is sought.
    private static let depthMax: Int = 64
    private static let holdTag: UInt8 = .max

    /// All of them, whereas an account keeps the first.
    package internal(set) var changes: [Account.Change] = []

    private let sorted: ExternalSorter
    private let visit: (OpenRecord) throws -> Void

    package init(scratch: String, visit: @escaping (OpenRecord) throws -> Void) {
        (sorted, self.visit) = (ExternalSorter(scratch: scratch), visit)
    }

    /// Call it before the reconciliation.
    package func add(_ hold: RecoveryHold, in base: KeyspaceID, partition: Int) throws {
        var writer = ByteWriter()
        writer.write(Self.holdTag)
        writer.write(UInt64(partition))
        writer.writeLengthPrefixed(hold.key)
        writer.writeRaw(hold.value)
        let name = RecordName(base, hold.markedRecord ?? hold.resourceKey)
        try sorted.add(key: name.encoded[...], value: writer.bytes[...])
    }

    func add(_ finding: Differences.Finding, for name: ArraySlice<UInt8>) throws {
        try sorted.add(key: name, value: finding.encoded[...])
    }

    func run(_ task: Reconciliation, _ join: KeyJoin, _ live: KeyJoin.Live) async throws {
        let (cursor, evidence) = (try sorted.cursor(), try join.sorted.cursor())
        var (entry, fact) = (try cursor.next(), try evidence.next())
        let selection = ElementScope(task.scope.corrections, after: task.scope.clean)
        var batch: [Subject] = []
        while let first = entry?.key {
            let name = RecordName(decoding: first)
            var subject = Subject(
                record: OpenRecord(keyspace: name.keyspace, key: name.key),
                values: RecordValues(name))
            while let (key, value) = entry, key == first {
                try Self.take(value, into: &subject.record)
                entry = try cursor.next()
            }
            while let (key, value) = fact, compareBytes(key, first) <= 0 {
                if key == first {
                    try subject.values.take(try Evidence(decoding: value), task, selection)
                }
                fact = try evidence.next()
            }
            if !task.scope.unreadable.contains(name.keyspace.name) {
                let all: [KeyspaceID] = live.survey.groups(of: name.keyspace)
                let likeliest: KeyspaceID? = subject.values.group
                subject.groups =
                    (all.filter { $0 == likeliest } + all.filter { $0 != likeliest })[...]
            }
            batch.append(subject)
            guard batch.count == Self.batchMax || entry == nil else { continue }
            try await finish(batch, task, live.cluster)
            batch = []
        }
    }

    private static func take(_ value: ArraySlice<UInt8>, into record: inout OpenRecord) throws {
        guard value.first == holdTag else {
            let finding = try Differences.Finding(decoding: value)
            record.causeMicroseconds = max(record.causeMicroseconds, finding.causeMicroseconds)
            return record.findings.append((finding.kind, finding.note))
        }
        var reader = ByteReader(value.dropFirst())
        let partition = Int(try reader.read(UInt64.self, "partition"))
        let key = Bytes(try reader.readLengthPrefixed("key"))
        guard let hold = RecoveryHold(key: key, value: Bytes(value.suffix(reader.remaining))) else {
            preconditionFailure("\(key) was sorted as the key of a hold")
        }
        record.holds.append((hold, partition))
        if let patient = hold.mark == nil ? hold.patient : hold.markedPatient {
            record.patients.insert(patient)
        }
    }

    private func finish(
        _ subjects: [Subject], _ task: Reconciliation, _ cluster: any ReconciledCluster
    ) async throws {
        var subjects: [Subject] = subjects
        var found: [Int: (group: KeyspaceID, history: KeyHistory)] = [:]
        while case let open = subjects.indices.filter({ !subjects[$0].groups.isEmpty }),
            !open.isEmpty
        {
            let requests: [Request: [Int]] = Dictionary(grouping: open) {
                Request(
                    group: subjects[$0].groups[subjects[$0].groups.startIndex],
                    depth: subjects[$0].record.isUnaccounted ? Self.depthMax : 1)
            }
            for (request, indices) in requests {
                let histories: [KeyHistory] = try await cluster.histories(
                    of: indices.map { subjects[$0].record.key }, in: request.group,
                    limit: request.depth)
                for (index, history) in zip(indices, histories) {
                    let isHere: Bool = !history.versions.isEmpty
                    if isHere || found[index] == nil { found[index] = (request.group, history) }
                    subjects[index].groups = isHere ? [] : subjects[index].groups.dropFirst()
                }
            }
        }
        for (index, subject) in subjects.enumerated() {
            var record: OpenRecord = subject.record
            subject.values.describe(&record, as: found[index], task)
            try visit(record)
        }
    }
}
