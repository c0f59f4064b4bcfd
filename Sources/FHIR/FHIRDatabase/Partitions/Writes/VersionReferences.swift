import FHIRCore
import JSON
import Primitives
import RecordModel

/// References to versions that the same transaction writes in another partition.
///
/// A read cannot fill those in, so the target's revision must be known before the commit. A guard without clauses locks
/// the target's whole partition for that. The deciding partition's part is built last, under those locks. Any other
/// part uses a prediction, and the guard fails if another write has taken that revision.
struct VersionReferences: Sendable {
    private static let anyRevision = Revision(1 << 62)

    private let db: Database
    /// By the referring partition: each target with its partition.
    private var targets: [Int: [Bytes: Int]] = [:]
    private var predicted: [Int: Revision] = [:]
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
        // The first write of a partition may skip revisions.
        let unused = try await revisions(of: targets.values.flatMap(\.values)).filter {
            $1 == .initial
        }
        let first = PutRequest(key: Bytes("$fence/first".utf8), value: [])
        try await db.prepare(unused.mapValues { _ in TxnRequest(success: [.put(first)]) })
        predicted = try await revisions(
            of: targets.flatMap { $0 == decider ? [] : Array($1.values) })
    }

    func guards(in partition: Int) -> [QueryGuard] {
        guard targets.values.contains(where: { $0.values.contains(partition) }) else { return [] }
        return [QueryGuard([], since: predicted[partition] ?? Self.anyRevision)]
    }

    /// The versions that a partition's part refers to.
    func versions(for partition: Int) async throws(FHIRFailure) -> [Bytes: Revision] {
        guard let own = targets[partition] else { return [:] }
        let last = partition == decider ? try await revisions(of: Array(own.values)) : predicted
        return own.compactMapValues { last[$0]?.next }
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
    /// Writes out the versions that the transaction gives to these keys.
    mutating func fillVersions(_ versions: [Bytes: Revision]) {
        guard !versions.isEmpty else { return }
        for index in indices {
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
