import FHIRCore
import FHIRPath
import JSON
import Primitives
import RecordModel
import RecordStore

/// A *remains* stands in for an erased version. It has what its note has kept (docs/formats/fhir-records.md).
extension Resource {
    /// The search parameters that remains can be tested by.
    static let remainingCodes: Set<String> = ["_security", "category", "patient"]

    package convenience init?(remains tree: JSONObject, of marker: RecordVersion) {
        guard let name = ResourceKey(marker.key) else { return nil }
        var named: JSONObject = tree
        (named["resourceType"], named["id"]) = (.string(name.type), .string(name.id))
        let record = Record(
            key: marker.key, value: JSONValue.object(named).serialized(), createRevision: .none,
            modRevision: marker.modRevision, version: -1, timestamp: marker.timestamp, terms: [])
        self.init(record, position: marker.position)
    }

    /// No stored record has a negative version.
    package var isRemains: Bool { record.version < 0 }

    /// Of remains: only the id is known.
    package var isLost: Bool { tree["lost"] == true }
}

extension Filing {
    /// The links by which it can make shared resources a part of a record.
    ///
    /// - Parameter bases: a link to a Binary under one of these is made relative; nil for any.
    package func sharedLinks(localTo bases: [String]?) -> [ResourceURL] {
        let plain: [String] = ResourceLink.all(in: .object(tree)).filter {
            RecordTypes.shared.contains($0.target.type)
        }.map { ($0.base.map { $0 + "/" } ?? "") + "\($0.target.type)/\($0.target.id)" }
        let attached: [ResourceURL] = RecordTypes.documents.contains(type) ? binaryLinks : []
        return Set(plain + attached.filter { bases.map($0.isLocal) ?? true }.map(\.name)).sorted()
            .compactMap(ResourceURL.init)
    }
}

/// The linked resources of records, for a reader of changes (docs/decisions/0062-change-reader.md).
extension PatientRecords {
    /// The own partition's resources of linked types that an export of the patients has, if the caller may see them.
    ///
    /// - Returns: for each, whether the caller may.
    package func members(of types: [String], for ids: some Sequence<String>) throws -> [Bytes: Bool]
    {
        var found: [Bytes: Bool] = [:]
        for id in ids {
            for key in try types.flatMap({ try keys(of: $0, for: id) }) where found[key] == nil {
                guard let stored = try view.storedResource(key, at: view.revision),
                    try isFiledDirectly(stored.node, under: [id])
                        || isLinked(stored, to: id, among: [])
                else { continue }
                found[key] = try view.shows(stored.version) && view.screened(stored) != nil
            }
        }
        return found
    }

    /// The linked resources that may enter or leave a record if a resource gains or loses links, or is created or deleted.
    ///
    /// - Parameters:
    ///   - linked: the targets of those links.
    ///   - filed: the keys of those resources.
    package func keys(reachedFrom linked: [Bytes], orFiledThrough filed: [Bytes]) throws
        -> Set<Bytes>
    {
        var found: Set<Bytes> = try dependents(of: filed).union(linked)
        var pending = Array(found)
        while let key = pending.popLast() {
            guard !RecordTypes.attachments.contains(ResourceKey(key)?.type ?? ""),
                let resource = try current(key)
            else { continue }
            pending += localTargets(in: resource.node.json).filter {
                RecordTypes.shared.contains($0.type) && found.insert($0.key).inserted
            }.map(\.key)
        }
        return found
    }

    /// The resources that were in the patients' records through one of the view's `erased`.
    package func keys(linkedByErasedOf ids: Set<String>?) throws -> Set<Bytes> {
        if let known = erasedLinksByPatients[ids] { return known }
        func versions(_ key: Bytes) throws -> [Resource] {
            try (current(key).map { [$0] } ?? []) + (view.erased[key] ?? [])
        }
        var (found, pending, filed): (Set<Bytes>, [Resource], Set<Bytes>) = ([], [], [])
        for remains in view.erased.values.joined() {
            let (node, name) = (remains.node, remains.key)
            if try isFiledDirectly(node, under: ids) { filed.insert(remains.record.key) }
            if try isFiled(node, under: ids)
                || RecordTypes.shared.contains(name.type) && isShareable(node, with: ids)
                    && (ids == nil || isNamed(name.type, name.id, by: ids))
            {
                pending.append(remains)
            }
        }
        for one in try dependents(of: Array(filed)).union(view.erased.keys).flatMap(versions) {
            let isByTarget: Bool = one.key.type == "Provenance" && subjects(of: one.node).isEmpty
            let target: JSONValue? = one.tree[isByTarget ? "target" : "securityContext"]
            if localTargets(in: target ?? .null).contains(where: { filed.contains($0.key) }) {
                found.insert(one.record.key)
                pending.append(one)
            }
        }
        while let referrer = pending.popLast() {
            for target in localTargets(in: referrer.node.json)
            where RecordTypes.shared.contains(target.type) && !found.contains(target.key) {
                let isAttachment: Bool = RecordTypes.attachments.contains(target.type)
                if isAttachment, let ids, try !lendsAttachments(referrer.node, to: ids) { continue }
                let shared = try versions(target.key).filter { try isShareable($0.node, with: ids) }
                if !shared.isEmpty { found.insert(target.key) }
                if !isAttachment { pending += shared }
            }
        }
        erasedLinksByPatients[ids] = found
        return found
    }
}
