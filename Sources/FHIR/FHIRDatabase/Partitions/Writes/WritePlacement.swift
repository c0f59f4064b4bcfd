import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel

/// The one partition that takes a `WriteSet`, and the claims and markers that must exist first.
struct WritePlacement: Sendable {
    private static let namedMax = 3

    let partition: Int
    /// Keys that are not bound to a partition yet.
    private(set) var unclaimed: [Bytes] = []
    private(set) var markers: [(partition: Int, key: Bytes)] = []
    /// The observations that the partition can hold until the write.
    private(set) var observed: [Compare] = []
    /// One of the others is no longer true.
    private var isOutdated = false
    /// Some of the server's new ids belong to another partition.
    private(set) var hasStrayIDs = false

    /// nil if a condition is seen to have failed. That takes precedence over a rejection, because the writer may
    /// decide on other writes once it has read again.
    static func of(_ writes: WriteSet, _ layout: PartitionLayout, in view: SearchView) throws
        -> WritePlacement?
    {
        do {
            let placement = try WritePlacement(writes, layout, in: view)
            return placement.isOutdated ? nil : placement
        } catch let rejection as FHIRFailure {
            let failed = try writes.allCompares.filter { compare in
                guard compare.range.end == .single, let condition = Precondition(compare) else {
                    return false
                }
                return try !condition.isMet(by: view.lastVersion(of: compare.range.lower)?.content)
            }
            if failed.isEmpty { throw rejection }
            return nil
        }
    }

    /// - Throws: 422 if the writes and their conditions need two partitions, or change a resource's patient.
    private init(_ writes: WriteSet, _ layout: PartitionLayout, in view: SearchView)
        throws
    {
        let names = writes.resources.map(\.filing.routing)
        var demands: [Int: [String]] = [:]
        let patients = writes.resources.filter { $0.type == "Patient" }
        let written = Set(patients.flatMap { PatientMentions.numbers(of: $0.tree).union([$0.id]) })
        var unbound: [Bytes] = []
        for (resource, names) in zip(writes.resources, names) {
            let directory = layout.directory(of: resource.key)
            if resource.type == "Patient", resource.hasNewID, writes.mayRenew { continue }
            if directory.isFixed {
                demands[directory.partition, default: []].append(resource.label)
            } else if let old = writes.replaced[resource.key],
                let partition = old.position.partition
            {
                try Self.checkPatient(of: resource, names, replacing: old.tree)
                demands[partition, default: []].append(resource.label)
            } else if !resource.hasNewID,
                let (partition, stored) = try view.location(of: resource.key)
            {
                try Self.checkPatient(
                    of: resource, names,
                    replacing: writes.isRevert
                        ? nil : stored?.content.flatMap { try? JSONParser.parse($0.value) }?.object)
                demands[partition, default: []].append(
                    resource.label
                        + (stored?.content == nil ? ", whose id an earlier request has bound," : "")
                )
            } else {
                if !resource.hasNewID { unbound.append(resource.key) }
                guard names.patients.count == 1, let patient = names.patients.first,
                    !written.contains(patient)
                else { continue }
                demands[layout.home(of: patient), default: []].append(resource.label)
            }
        }
        let others = writes.deletions + writes.records.map(\.key)
        for (number, key) in others.enumerated() {
            let (found, isDeletion) = (try view.location(of: key), number < writes.deletions.count)
            if let found {
                demands[found.partition, default: []].append(String(decoding: key, as: UTF8.self))
            } else if !isDeletion {
                unbound.append(key)
            }
        }
        let keys: [Bytes] = writes.resources.map(\.key) + others
        // A condition holds only in the partition that has its key, so an unused key is bound to the write's.
        for range in Set(writes.compares.map(\.range)).subtracting(keys.map(KeyRange.key)) {
            let name = String(decoding: range.lower, as: UTF8.self)
            let directory = layout.directory(of: range.lower)
            guard range.end == .single || Self.isInFirst(prefix: name) else {
                throw FHIRFailure(
                    422, .notSupported,
                    "A partitioned base cannot enforce a condition on all of \(name)")
            }
            if let holder = try directory.isFixed
                ? directory.partition : view.location(of: range.lower)?.partition
            {
                demands[holder, default: []].append("the condition on \(name)")
            } else {
                unbound.append(range.lower)
            }
        }
        guard demands.count <= 1 else { throw Self.failure(demands) }
        let new: [Bytes] = writes.resources.filter(\.hasNewID).map(\.key)

        let chosen =
            demands.keys.first ?? (new + keys).first.map { layout.directory(of: $0).partition }
            ?? PartitionLayout.first
        partition = chosen

        let stray = new.filter { layout.directory(of: $0).partition != chosen }
        (unclaimed, hasStrayIDs) = (unbound + stray, !stray.isEmpty)
        markers = zip(writes.resources, names).flatMap {
            layout.markers(of: $1.all, type: $0.type, in: chosen)
        }
        let own = Set(keys)
        for compare in writes.observed {
            let found =
                try own.contains(compare.range.lower)
                ? (chosen, nil) : view.location(of: compare.range.lower)
            if found?.0 == chosen {
                observed.append(compare)
            } else if Precondition(compare)?.isMet(by: found?.1?.content) != true {
                isOutdated = true
            }
        }
    }

    private static func isInFirst(prefix: String) -> Bool {
        prefix.hasPrefix("$")
            ? !prefix.hasPrefix("$request/")
            : PartitionLayout.isInFirst(String(prefix.prefix { $0 != "/" }))
    }

    /// It applies even if both patients share a partition, so that it does not depend on their hashes.
    private static func checkPatient(
        of resource: KeptResource, _ names: RoutingNames,
        replacing stored: @autoclosure () -> JSONObject?
    ) throws {
        guard !names.patients.isEmpty, let tree = stored() else { return }
        let old = Filing(tree).subjects
        guard !old.isEmpty, old.isDisjoint(with: names.patients) else { return }
        throw resource.located(
            FHIRFailure(
                422, .businessRule,
                "\(resource.type)/\(resource.id) cannot change its patient in a partitioned base, nor name them by id in place of NHS number or the reverse. Delete it, and create it with a new id"
            ))
    }

    private static func failure(_ demands: [Int: [String]]) -> FHIRFailure {
        let parts: [String] = demands.sorted { $0.key < $1.key }.prefix(namedMax).map {
            partition, labels in
            labels.prefix(namedMax).joined(separator: ", ")
                + (labels.count > namedMax ? " and \(labels.count - namedMax) more" : "")
                + " in partition \(partition)"
        }
        return FHIRFailure(
            422, .businessRule,
            "A transaction can write to only one partition, and this one needs \(demands.count): \(parts.joined(separator: "; ")). Send one transaction for each patient, name the patient in one way (by id or by NHS number), and update shared resources separately"
        )
    }
}

extension KeptResource {
    fileprivate var label: String {
        let name = hasNewID ? type : "\(type)/\(id)"
        return entry.map { "entry \($0) (\(name))" } ?? name
    }
}
