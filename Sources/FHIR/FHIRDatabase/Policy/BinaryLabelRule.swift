import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel

/// Keeps a Binary restricted when the labelled resource that links to it is deleted, erased or loses the link.
///
/// The index has no earlier links, so the write also creates a *keeper*: a Basic with the same label and those links.
/// A label on the Binary itself would copy its content, change its ETag, and miss the history of a deleted one.
struct BinaryLabelRule: Sendable {
    private struct Loss: Sendable {
        var key: Bytes
        var label: Demographics.Confidentiality
        var binaries: Set<String>
        /// Chooses the keeper's partition.
        var patient: String?
    }

    private static let coding: JSONValue = ["system": "urn:spine:policy", "code": "kept-label"]

    private let db: Database

    /// nil unless the policy is enforced on the writer. A replay or revert takes a keeper with its transaction.
    init?(_ db: Database) {
        guard db.access.policy.mode == .enforced else { return nil }
        self.db = db
    }

    /// Adds the keepers, a warning for each, and the compares under which no other is needed.
    ///
    /// An update without a label is not examined: if the stored version has one, the writer has chosen to remove it.
    func addKeepers(to writes: inout WriteSet) async throws(FHIRFailure) {
        var labels: [Bytes: Demographics.Confidentiality] = [:]
        for key in writes.deletions where !writes.unlabelled.contains(key) {
            labels[key] = .unrestricted
        }
        for resource in writes.resources
        where !resource.hasNewID && resource.filing.label != .unrestricted {
            labels[resource.key] = resource.filing.label
        }
        guard !labels.isEmpty else { return }
        let pinned: Set<Compare> = Set(writes.compares)
        // A stale version fails its compare, and the write is repeated. That must not pass for a failed `If-Match`.
        var found = try await losses(labels, linearizable: false)
        let named: Set<Bytes> = Set(pinned.map(\.range.lower))
        if found.compares.contains(where: { named.contains($0.range.lower) && !pinned.contains($0) }
        ) {
            found = try await losses(labels, linearizable: true)
        }
        writes.compares += found.compares.filter { !pinned.contains($0) }
        guard !found.losses.isEmpty else { return }
        var linked: Set<String> = []
        for resource in writes.resources where resource.filing.label != .unrestricted {
            linked.formUnion(resource.filing.binaries)
        }
        for var loss in found.losses {
            let dropped: Set<String> = loss.binaries.subtracting(linked)
            guard !dropped.isEmpty else { continue }
            loss.binaries = try await db.anonymous.withView {
                try Self.exposed(dropped, erasing: nil, in: $0)
            }
            guard !loss.binaries.isEmpty else { continue }
            let keeper: KeptResource = try self.keeper(for: loss, writes.ids)
            writes.resources.append(keeper)
            let text: String = Self.warning(for: keeper)
            let earlier: String? = writes.warnings[loss.key]
            writes.warnings[loss.key] = earlier.map { "\($0). \(text)" } ?? text
        }
    }

    /// Stores the keeper for a resource that is about to be erased. It also covers the Binaries that have the resource as
    /// their `securityContext`.
    func storeKeeper(forErasing key: Bytes) async throws(FHIRFailure) {
        let found: Loss? = try await db.anonymous.withView { (view: SearchView) throws -> Loss? in
            guard let last = try view.lastContent(at: String(decoding: key, as: UTF8.self)),
                var loss = Self.loss(of: key, Filing(last.tree), labelled: .unrestricted)
            else { return nil }
            if !Filing.personTypes.contains(last.key.type) {
                let ids: Set<String> = try view.patientRecords.binaries(referringTo: key)
                var own: Set<String> = []
                for id in ids.union(loss.binaries) {
                    guard let binary = try view.lastContent(at: "Binary/\(id)") else { continue }
                    if try view.securityContext(of: binary.tree)?.record.key == key {
                        own.insert(id)
                    }
                }
                loss.binaries = try view.record(key) == nil ? own : own.union(loss.binaries)
            } else if try view.record(key) == nil {
                // Its deletion has kept the label.
                return nil
            }
            loss.binaries = try Self.exposed(loss.binaries, erasing: key, in: view)
            return loss
        }
        guard let found, !found.binaries.isEmpty else { return }
        let writes = WriteSet(resources: [try keeper(for: found, nil)])
        let commit = Commit(
            db: db, base: "", wantsWarnings: false,
            subscriptions: SubscriptionRules(countMax: .max, countPerCallerMax: .max) { _, _ in })
        try await db.transact { () -> Void? in
            try await commit.applyAudited(writes).result.succeeded ? () : nil
        }
    }

    /// The links of the labelled versions that the writes replace.
    ///
    /// - Parameter labels: of the new versions, by key. A label also withholds the earlier versions.
    private func losses(_ labels: [Bytes: Demographics.Confidentiality], linearizable: Bool)
        async throws(FHIRFailure) -> (losses: [Loss], compares: [Compare])
    {
        let keys: [Bytes] = labels.keys.sorted { $0.lexicographicallyPrecedes($1) }
        return try await db.anonymous.withView(linearizable: linearizable) {
            (view: SearchView) throws -> (losses: [Loss], compares: [Compare]) in
            try view.prefetch(keys)
            var (losses, compares): ([Loss], [Compare]) = ([], [])
            for key in keys {
                let record: Record? = try view.record(key)
                compares += Precondition(unchanged: record).compares(key)
                let label: Demographics.Confidentiality = labels[key] ?? .unrestricted
                // A record that is damaged or is no resource can still be replaced.
                guard let value = record?.value,
                    label != .unrestricted || value[...].contains(run: Bytes(#""security""#.utf8)),
                    let tree = (try? JSONParser.parse(value))?.object,
                    let loss = Self.loss(of: key, Filing(tree), labelled: label)
                else { continue }
                losses.append(loss)
            }
            return (losses, compares)
        }
    }

    /// nil without a label, and for a keeper, whose deletion frees its Binaries.
    private static func loss(
        of key: Bytes, _ stored: Filing, labelled: Demographics.Confidentiality
    ) -> Loss? {
        let label: Demographics.Confidentiality = max(labelled, stored.label)
        let first: JSONValue? = stored.tree["code"]?["coding"]?.array?.first
        let isKeeper: Bool = stored.type == "Basic" && first?["system"] == coding["system"]
        guard label != .unrestricted, !isKeeper else { return nil }
        return Loss(
            key: key, label: label, binaries: stored.binaries, patient: stored.subjects.min())
    }

    /// The Binaries of this base that may have a version which only its referrers restrict.
    private static func exposed(_ ids: Set<String>, erasing key: Bytes?, in view: SearchView) throws
        -> Set<String>
    {
        try ids.filter { (id: String) throws -> Bool in
            guard let binary = try view.lastContent(at: "Binary/\(id)"),
                Filing(binary.tree).label == .unrestricted
            else { return false }
            guard let context = try view.securityContext(of: binary.tree), context.record.key != key
            else { return true }
            return Filing(context.tree).label == .unrestricted
                && binary.record.createRevision != binary.record.modRevision
        }
    }

    /// It names neither the patient nor the resource, so an erasure leaves nothing of them. Its links are attachments,
    /// which the checks of references disregard.
    private func keeper(for loss: Loss, _ ids: NewIDs?) throws(FHIRFailure) -> KeptResource {
        let label: JSONValue = [
            "system": "http://terminology.hl7.org/CodeSystem/v3-Confidentiality",
            "code": .string(loss.label == .restricted ? "R" : "V"),
        ]
        let links: [JSONValue] = loss.binaries.sorted().map { (id: String) -> JSONValue in
            ["url": "urn:spine:policy:binary", "valueAttachment": ["url": .string("Binary/\(id)")]]
        }
        let content: JSONValue = [
            "resourceType": "Basic", "meta": ["security": .array([label])],
            "extension": .array(links), "code": ["coding": .array([Self.coding])],
        ]
        let id: String =
            ids?.next() ?? loss.patient.map { db.newID(prefix: "", for: $0) } ?? db.newID()
        var resource = try KeptResource(content, type: "Basic", id: id, method: .post)
        // As for `ProvenanceRule`, the random id gets no compare.
        resource.hasNewID = true
        return resource
    }

    private static func warning(for keeper: KeptResource) -> String {
        "Basic/\(keeper.id) now keeps the label on each Binary that this resource no longer links to. Delete it to lift that restriction"
    }
}

extension SearchView {
    /// A Binary's `securityContext`, which counts after its deletion too. nil without one, and for a person, whose label
    /// does not extend to their records.
    func securityContext(of binary: JSONObject) throws -> Resource? {
        guard let text = binary["securityContext"]?["reference"]?.string,
            let context = try lastContent(at: text), !Filing.personTypes.contains(context.key.type)
        else { return nil }
        return context
    }
}
