import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel

/// The partition of each key that a `WriteSet` writes or compares, and the claims and markers that must exist first.
///
/// A stored key stays where it is, even if its patient changes. A new resource goes to its patient's home, and any other
/// key to `main`.
///
/// Invariants:
/// 1. Each Patient goes to the home of its id. Reads look for it only there.
/// 2. A resource with a new id goes to the partition of its directory entry, or gets a claim there.
struct WritePlacement: Sendable {
    /// The keys that cannot choose. A range counts as its first key.
    private(set) var bound: [Bytes: Int] = [:]
    private(set) var main = PartitionLayout.first
    /// Keys that need a claim.
    private var unclaimed: Set<Bytes> = []
    private(set) var markers: [(partition: Int, key: Bytes)] = []
    /// With other new ids, the writes would need no claims for them.
    private(set) var wantsRenewal = false

    func partition(of key: Bytes) -> Int { bound[key] ?? main }

    func hasClaim(_ claimKey: Bytes) -> Bool {
        unclaimed.contains(Bytes(claimKey.dropFirst(PartitionLayout.claimKey([]).count)))
    }

    var claims: [(key: Bytes, partition: Int)] { unclaimed.map { ($0, partition(of: $0)) } }

    init(_ writes: WriteSet, _ layout: PartitionLayout, in view: SearchView) throws {
        let names = writes.resources.map(\.filing.routing)
        var patients: [String: Bytes] = [:]
        for patient in writes.resources where patient.type == "Patient" {
            for name in PatientMentions.numbers(of: patient.tree).union([patient.id]) {
                patients[name] = patient.key
            }
            bound[patient.key] = layout.home(of: patient.id)
        }
        // Shared resources do not attract the others, or a practitioner's partition would get all their patients.
        var anchor: Int?
        for (resource, names) in zip(writes.resources, names) {
            let key = resource.key
            if resource.type != "Patient" {
                bound[key] =
                    try writes.replaced[key]?.position.partition
                    ?? Self.holder(of: key, layout, resource.hasNewID ? nil : view)
                if bound[key] == nil, !resource.hasNewID { unclaimed.insert(key) }
                if bound[key] == nil, names.patients.count == 1, let name = names.patients.first {
                    bound[key] =
                        if let patient = patients[name] { bound[patient] } else {
                            layout.home(of: name)
                        }
                }
            }
            if resource.type == "Patient" || !names.patients.isEmpty {
                anchor = anchor ?? bound[key]
            }
        }
        let compared = try writes.allCompares.map(Self.key)
        let keys: [Bytes] =
            writes.resources.map(\.key) + writes.deletions + writes.records.map(\.key)
        for key in Set(keys + compared).subtracting(writes.resources.map(\.key)) {
            bound[key] =
                try Self.isInFirst(key) ? PartitionLayout.first : Self.holder(of: key, layout, view)
            // An unused key is claimed too, so that no other partition can create it meanwhile.
            if bound[key] == nil, keys != [key] || writes.deletions.isEmpty {
                unclaimed.insert(key)
            }
        }
        let new: [Bytes] = writes.resources.filter(\.hasNewID).map(\.key)
        anchor =
            anchor ?? (keys + writes.compares.map(\.range.lower)).compactMap { bound[$0] }.first
        main =
            anchor ?? (new + keys).first.map { layout.directory(of: $0).partition }
            ?? PartitionLayout.first
        let stray = new.filter { layout.directory(of: $0).partition != partition(of: $0) }
        unclaimed.formUnion(stray)
        wantsRenewal =
            writes.mayRenew && !stray.isEmpty && new.allSatisfy { partition(of: $0) == main }
        markers = zip(writes.resources, names).flatMap {
            layout.markers(of: $1.all, type: $0.type, in: partition(of: $0.key))
        }
        checkInvariants(for: writes, layout)
    }

    private func checkInvariants(for writes: WriteSet, _ layout: PartitionLayout) {
        precondition(
            writes.resources.allSatisfy {
                $0.type != "Patient" || partition(of: $0.key) == layout.home(of: $0.id)
            }, "a Patient would be stored outside its home partition")
        precondition(
            writes.resources.allSatisfy {
                !$0.hasNewID || unclaimed.contains($0.key)
                    || partition(of: $0.key) == layout.directory(of: $0.key).partition
            }, "a new resource would be stored where no read finds it")
    }

    /// - Parameter view: nil for a key that is known to be unused.
    private static func holder(of key: Bytes, _ layout: PartitionLayout, _ view: SearchView?) throws
        -> Int?
    {
        let directory = layout.directory(of: key)
        return try directory.isFixed ? directory.partition : view?.location(of: key)?.partition
    }

    private static func key(of compare: Compare) throws -> Bytes {
        guard compare.range.end == .single || isInFirst(compare.range.lower) else {
            throw FHIRFailure(
                .brokenRule, .notSupported,
                "A partitioned base cannot enforce a condition on all of \(String(decoding: compare.range.lower, as: UTF8.self))"
            )
        }
        return compare.range.lower
    }

    private static func isInFirst(_ prefix: Bytes) -> Bool {
        prefix.first == UInt8(ascii: "$")
            ? !prefix.starts(with: ReplayedRecords.receiptPrefix)
                && !prefix.starts(with: IdentityRecord.prefix)
                && !prefix.starts(with: BinaryProtection.prefix)
            : PartitionLayout.isInFirst(
                String(decoding: prefix.prefix { $0 != UInt8(ascii: "/") }, as: UTF8.self))
    }
}
