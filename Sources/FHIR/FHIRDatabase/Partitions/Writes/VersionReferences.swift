import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel
import Synchronization

/// References to versions that the same transaction writes in another partition.
///
/// A read cannot fill those in, so the target's revision must be known before the commit. A `RevisionLock` stops the other
/// writes of the target's partition for that. The deciding partition's part is built last, under those locks. Any other
/// part uses a prediction, and the guard fails if another write has taken that revision.
///
/// If a lock lapses, the number in the reference stands for a `PromisedVersion`.
struct VersionReferences: Sendable {
    private final class Given: Sendable {
        let byPartition = Mutex<[Int: [Bytes: Revision]]>([:])
    }

    private let db: Database
    /// By the referring partition: each target with its partition.
    private var targets: [Int: [Bytes: Int]] = [:]
    /// Of the targets' partitions, before any prepare.
    private var starts: [Int: Revision] = [:]
    private var predicted: [Int: Revision] = [:]
    private let given = Given()
    /// nil if there are no such references.
    private(set) var decider: Int?

    init(_ parts: [Int: WriteSet], _ placement: WritePlacement, _ db: Database)
        async throws(FHIRFailure)
    {
        self.db = db
        let written = Set(parts.values.flatMap { $0.resources.map(\.key) })
        for (partition, part) in parts where part.resources.count < written.count {
            for key in part.resources.flatMap(\.ownVersionTargets.values)
            where written.contains(key) && placement.partition(of: key) != partition {
                targets[partition, default: [:]][key] = placement.partition(of: key)
            }
        }
        decider = targets.max { $0.value.count < $1.value.count }?.key
        guard let decider else { return }
        let holders: [Int] = targets.values.flatMap(\.values)
        // If the deciding partition is lost, this fails before any other is locked.
        starts = try await revisions(of: holders + [decider]).filter { holders.contains($0.key) }
        // The first write of a partition may skip revisions.
        let unused: [Int: Revision] = starts.filter { $1 == .initial }
        let first = PutRequest(key: Bytes("$fence/first".utf8), value: [])
        try await db.prepare(unused.mapValues { _ in TxnRequest(success: [.put(first)]) })
        starts.merge(try await revisions(of: Array(unused.keys))) { $1 }
        let early = Set(targets.flatMap { $0 == decider ? [] : Array($1.values) })
        predicted = starts.filter { early.contains($0.key) }
    }

    func guards(in partition: Int) -> [QueryGuard] {
        guard starts[partition] != nil else { return [] }
        let since: Revision = predicted[partition] ?? RevisionLock.anyRevision
        return [QueryGuard(RevisionLock.clauses, since: since)]
    }

    /// For the targets in a partition. The deciding one needs none, because it checks its guard as it commits.
    func notes(in partition: Int) -> [PutRequest] {
        guard partition != decider, let start = starts[partition] else { return [] }
        return Set(targets.values.flatMap { $0.filter { $1 == partition }.keys }).map {
            PromisedVersion.note(for: $0, after: start)
        }
    }

    /// The versions that a partition's part refers to.
    func versions(for partition: Int) async throws(FHIRFailure) -> [Bytes: Revision] {
        guard let own = targets[partition] else { return [:] }
        let last = partition == decider ? try await revisions(of: Array(own.values)) : predicted
        let versions: [Bytes: Revision] = own.compactMapValues { last[$0]?.next }
        given.byPartition.withLock { $0[partition] = versions }
        return versions
    }

    /// After the commit, these are the numbers that the partition has stored.
    func lastVersions(for partition: Int) -> [Bytes: Revision]? {
        given.byPartition.withLock { $0[partition] }
    }

    func wereOvertaken(in partitions: [Int]) async throws(FHIRFailure) -> Bool {
        try await revisions(of: partitions.filter { predicted[$0] != nil }).contains {
            predicted[$0] != $1
        }
    }

    private func revisions(of partitions: [Int]) async throws(FHIRFailure) -> [Int: Revision] {
        try await db.call(LookupCall(lookups: []), inEach: Set(partitions)).mapValues(\.revision)
    }
}

extension KeptResource {
    /// The references that end in `ReferenceResolver.ownVersion`, with their targets' keys.
    fileprivate var ownVersionTargets: [String: Bytes] {
        let suffix = "/_history/" + ReferenceResolver.ownVersion
        return ReferenceResolver.links(in: .object(tree)).reduce(into: [:]) { found, link in
            if !link.isURL, link.text.hasSuffix(suffix) {
                found[link.text] = Bytes(link.text.dropLast(suffix.count).utf8)
            }
        }
    }
}

extension [KeptResource] {
    /// Writes out the versions that the transaction gives to other keys.
    ///
    /// - Parameter targets: gives them for the key of a referring resource.
    mutating func fillVersions(_ targets: (Bytes) -> [Bytes: Revision]) {
        for index in indices {
            let versions: [Bytes: Revision] = targets(self[index].key)
            guard !versions.isEmpty else { continue }
            let texts: [String: String] = self[index].ownVersionTargets.compactMapValues { key in
                versions[key].map { "\(String(decoding: key, as: UTF8.self))/_history/\($0)" }
            }
            guard !texts.isEmpty else { continue }
            var json = JSONValue.object(self[index].tree)
            ReferenceResolver.replace(references: texts, urls: [:], in: &json)
            if let tree = json.object { self[index].tree = tree }
        }
    }
}
