import AccessModel
import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel

/// Adds the protection of Binaries to the transaction that links them (docs/reference/record-policy.md).
struct BinaryRule: Sendable {
    /// A resource that a write stores, replaces or deletes.
    struct Change: Sendable {
        let key: Bytes
        var new: KeptResource?
        var old: Filing?
        /// A label also withholds the earlier versions.
        var label: Demographics.Confidentiality {
            max(new?.filing.wholeLabel ?? .unrestricted, old?.wholeLabel ?? .unrestricted)
        }
    }

    let db: Database
    let base: String
    var isErasure: Bool = false

    /// A service's API writes with the server's rights, but links for its caller.
    var caller: RecordPolicy.Caller {
        guard db.access.grant.isUnrestricted, let admission = db.audit?.admission else {
            return db.access.policy
        }
        return RecordPolicy.Caller(admission.grant, admission.policy, administers: true)
    }

    /// Adds the records, and the compares under which they are enough.
    ///
    /// - Throws: `denied` for a link that would open a Binary which the caller cannot read.
    func protect(_ writes: inout WriteSet) async throws(FHIRFailure) {
        var changes: [Change] = writes.resources.lazy.filter(Self.mayConcernBinaries).map {
            Change(key: $0.key, new: $0)
        }
        // The links of a deleted resource have been stored, unless the migration has yet to reach it.
        if !writes.deletions.isEmpty, isErasure || caller.mode == .enforced {
            changes += writes.deletions.filter {
                !writes.unlabelled.contains($0) && !$0.starts(with: "Binary/".utf8)
            }.map {
                Change(key: $0)
            }
        }
        guard !changes.isEmpty else { return }
        changes = try await withReplacedVersions(changes, &writes).filter {
            $0.new?.type == "Binary" || gainsContext($0) || erasesContext($0)
                || $0.new?.filing.binaryLinks.isEmpty == false
                || $0.old?.binaryLinks.isEmpty == false
        }
        guard !changes.isEmpty else { return }
        let added: WriteSet = try await db.asServer(.writeCheck).withView {
            [changes, writes] view in
            let found: [String: BinaryProtection] = try additions(changes, writes, in: view).filter
            { $1 != BinaryProtection() }
            guard !found.isEmpty else { return WriteSet() }
            try checkEarlyLinks(owning: found, writes, in: view)
            guard try db.clusterLevel >= .six || view.binaryMigration() != .notStarted else {
                return try keepers(for: changes, found, writes, in: view)
            }
            return try WriteSet(adding: found, in: view)
        }
        writes.observed += added.observed
        writes.records += added.records
        writes.resources += added.resources
        writes.warnings.merge(added.warnings) { "\($0). \($1)" }
    }

    private static func mayConcernBinaries(_ resource: KeptResource) -> Bool {
        if resource.type == "Binary" {
            return !resource.hasNewID || resource.tree["securityContext"] != nil
        }
        return !resource.hasNewID && resource.filing.wholeLabel != .unrestricted
            || !resource.filing.binaryLinks.isEmpty
    }

    /// Whether the Binaries that name the resource as their `securityContext` may lack its label.
    func gainsContext(_ change: Change) -> Bool {
        change.new?.hasNewID != true && change.label != .unrestricted
            && !Filing.personTypes.contains(ResourceKey(change.key)?.type ?? "")
            && (isErasure || change.label != change.old?.wholeLabel)
    }

    /// Whether a new resource with its id could take the Binaries that name it into a patient's record.
    private func erasesContext(_ change: Change) -> Bool {
        guard isErasure, let type: String = ResourceKey(change.key)?.type else { return false }
        return type != "Patient" && RecordTypes.filed.contains(type)
    }

    /// Reads the stored versions, and pins them.
    private func withReplacedVersions(_ given: [Change], _ writes: inout WriteSet)
        async throws(FHIRFailure) -> [Change]
    {
        var changes: [Change] = given.map {
            Change(key: $0.key, new: $0.new, old: writes.replaced[$0.key].map { Filing($0.tree) })
        }
        let keys: [Bytes] = changes.filter {
            $0.old == nil && $0.new?.hasNewID != true && $0.new?.type != "Binary"
        }.map(\.key)
        guard !keys.isEmpty else { return changes }
        let pinned: Set<Compare> = Set(writes.allCompares)
        let named: Set<Bytes> = Set(pinned.map(\.range.lower))
        // A stale version fails its compare, and the write is repeated. That must not pass for a failed `If-Match`.
        var found = try await stored(keys, linearizable: isErasure)
        if found.compares.contains(where: { named.contains($0.range.lower) && !pinned.contains($0) }
        ) {
            found = try await stored(keys, linearizable: true)
        }
        writes.compares += found.compares.filter { !pinned.contains($0) }
        for index in changes.indices where changes[index].old == nil {
            changes[index].old = found.versions[changes[index].key]
        }
        return changes
    }

    private func stored(_ keys: [Bytes], linearizable: Bool) async throws(FHIRFailure)
        -> (versions: [Bytes: Filing], compares: [Compare])
    {
        try await db.asServer(.writeCheck).withView(linearizable: linearizable) {
            (view: SearchView) throws -> (versions: [Bytes: Filing], compares: [Compare]) in
            try view.prefetch(keys)
            var (versions, compares): ([Bytes: Filing], [Compare]) = ([:], [])
            for key in keys {
                let record: Record? = try view.record(key)
                compares += Precondition(unchanged: record).compares(key)
                // A record that is damaged or is no resource can still be replaced.
                if isErasure {
                    versions[key] = try view.lastContent(of: key).map(Filing.init)
                } else if let value: Bytes = record?.value,
                    Filing.mayLinkToBinary(value)
                        || value[...].contains(run: Bytes("security".utf8))
                {
                    versions[key] = (try? JSONParser.parse(value))?.object.map(Filing.init)
                }
            }
            return (versions, compares)
        }
    }

    /// What the changes add to the protection of each Binary.
    private func additions(_ changes: [Change], _ writes: WriteSet, in view: SearchView) throws
        -> [String: BinaryProtection]
    {
        let written: [Bytes: Filing] = Dictionary(writes.resources.map { ($0.key, $0.filing) }) {
            $1
        }
        let bases: [String] = db.settings.localBases(base) + db.otherNames.urls + ["/" + db.mount]
        var found: [String: BinaryProtection] = [:]
        for change in changes {
            if let binary: KeptResource = change.new, binary.type == "Binary" {
                found[binary.id, default: .init()].formUnion(
                    try addition(ofWritten: binary, written, writes, bases, in: view))
                continue
            }
            if gainsContext(change) || erasesContext(change) {
                var given = BinaryProtection(
                    label: gainsContext(change) ? change.label : .unrestricted)
                if erasesContext(change) {
                    given.awaited = [String(decoding: change.key, as: UTF8.self)]
                }
                do {
                    for id in try view.patientRecords.binaries(inContext: change.key) {
                        found[id, default: .init()].formUnion(given)
                    }
                } catch let error as SearchError where error.kind == .indexing && !isErasure {
                    // A read also takes the label from the context itself.
                }
            }
            let old: [ResourceURL] = change.old?.binaryLinks ?? []
            let oldSubjects: Set<String> =
                change.old.map { BinaryProtection(from: $0, services: []).subjects } ?? []
            for linker in [change.old, change.new?.filing].compactMap(\.self) where !linker.isKeeper
            {
                var given = BinaryProtection(from: linker, services: db.services.owners)
                let links: [ResourceURL] = linker.binaryLinks
                let linked: [Filing]? = try view.patientRecords.linkedPeople(
                    of: links.isEmpty ? [] : [linker.tree], written: written)
                if linked == nil, let person: KeptResource = change.new, linker.tree == person.tree
                {
                    throw person.located(
                        FHIRFailure(
                            .brokenRule, .tooCostly,
                            "The Person's links lead to over \(PatientIdentity.recordsMax) people or \(PatientIdentity.linksMax) levels, so its Binary cannot be protected. Remove some links"
                        ))
                }
                for same in linked ?? [] {
                    given.formUnion(BinaryProtection(from: same, services: []))
                }
                given.label = change.label
                try view.prefetch(links.map(\.key), withLastVersions: true)
                for link in links {
                    let isNew: Bool = !writes.isRevert && !old.contains { $0.id == link.id }
                    guard isNew || given != BinaryProtection() else { continue }
                    let stored: JSONObject? = try view.lastContent(of: link.key)
                    let binary: JSONObject? = written[link.key]?.tree ?? stored
                    // Most absolute links to an unknown id lead to another server.
                    guard binary?.isCommonBinary != true,
                        binary != nil || link.isLocal(to: bases) || given.label != .unrestricted
                    else { continue }
                    found[link.id, default: .init()].formUnion(given)
                    guard let resource: KeptResource = change.new else { continue }
                    // A new version does not hide the stored ones from the patient.
                    if stored != nil || written[link.key] == nil && link.isLocal(to: bases),
                        !old.contains(link) || !given.subjects.isSubset(of: oldSubjects),
                        !writes.isRevert, writes.authors.isEmpty
                    {
                        try checkSharing(
                            link.id, stored, with: given.subjects, by: resource, in: view)
                    }
                    guard isNew else { continue }
                    found[link.id]?.formUnion(
                        written[link.key] != nil
                            ? BinaryProtection(isOwned: true)
                            : try ownership(
                                by: link, isLocal: link.isLocal(to: bases), in: resource,
                                of: stored,
                                writes, view))
                }
            }
        }
        return found
    }

    /// The labels of its new and its last context, and the ownership that its author has claimed.
    private func addition(
        ofWritten binary: KeptResource, _ written: [Bytes: Filing], _ writes: WriteSet,
        _ bases: [String], in view: SearchView
    ) throws -> BinaryProtection {
        var found = BinaryProtection(label: try view.protection(byContextOf: binary.tree).label)
        if let context = binary.tree.securityContext, !Filing.personTypes.contains(context.type) {
            found.label = max(found.label, written[context.key]?.wholeLabel ?? .unrestricted)
        }
        if let context = binary.tree.securityContext, actor != nil, !writes.isRevert,
            context.type != "Patient", context.type != "Organization", context.isLocal(to: bases)
        {
            if try written[context.key] == nil && view.lastContent(of: context.key) == nil {
                found.awaited = [context.name]
            } else if try BinaryProtection(view.record(BinaryProtection.key(binary.id))).awaited
                .contains(context.name)
            {
                found.accepted = [context.name]
            }
        }
        guard !binary.hasNewID else { return found }
        if let last: JSONObject = try view.lastContent(of: binary.key) {
            found.label = max(found.label, try view.protection(byContextOf: last).label)
            found.hasSeveralAuthors = try view.patientRecords.author(ofBinary: binary.id) != actor
            if !writes.isRevert, writes.authors.isEmpty {
                try checkContext(of: binary, replacing: last, in: view)
            }
        }
        let claimants: Set<String> = try BinaryProtection(
            view.record(BinaryProtection.key(binary.id))
        ).claimants
        if !claimants.isEmpty {
            let author: String? = try view.patientRecords.author(ofBinary: binary.id) ?? actor
            found.isOwned = author.map(claimants.contains) ?? false
        }
        return found
    }

    var actor: String? { Authorship(stored: db.access.actor).author }

    /// The effect of a new link on who may read a Binary.
    ///
    /// - Parameter binary: its last content.
    private func ownership(
        by link: ResourceURL, isLocal: Bool, in linker: KeptResource, of binary: JSONObject?,
        _ writes: WriteSet, _ view: SearchView
    ) throws -> BinaryProtection {
        let (caller, owned) = (self.caller, BinaryProtection(isOwned: true))
        guard let binary else {
            // A replay does not know whether its author was an administrator.
            let isTrusted: Bool =
                writes.authors.isEmpty
                && (caller.kind == .administrator || caller.mode != .enforced)
            guard let actor, !isLocal || !isTrusted else {
                return BinaryProtection(isOwned: isLocal)
            }
            var claim = BinaryProtection()
            claim.claimants = [actor]
            return claim
        }
        let records: PatientRecords = view.patientRecords
        let isAuthor: Bool = try actor != nil && records.author(ofBinary: link.id) == actor
        if let context = binary.securityContext, context.key == linker.key {
            let awaited: Set<String> = try BinaryProtection(
                view.record(BinaryProtection.key(link.id))
            ).awaited
            guard awaited.contains(context.name) else { return owned }
            if try !isAuthor && writes.authors.isEmpty
                && (view.record(linker.key) == nil || records.hasStrangersContext(binary, awaited))
            {
                try checkUnowned(link.id, by: linker)
            }
            var accepting: BinaryProtection = owned
            accepting.accepted = [context.name]
            return accepting
        }
        if isAuthor { return owned }
        // A link to another server may have the same id by chance.
        if caller.mode == .off || caller.kind == .administrator {
            return BinaryProtection(isOwned: isLocal)
        }
        if try records.protection(ofBinary: link.id, versions: [binary], services: []).isOwned {
            return owned
        }
        try checkUnowned(link.id, by: linker)
        return BinaryProtection(isOwned: isLocal)
    }

    private func checkUnowned(_ id: String, by linker: KeptResource) throws {
        guard caller.mode != .off, caller.kind != .administrator else { return }
        let facts = RecordPolicy.Facts(isUnowned: true)
        guard RecordPolicy.decide(caller, .read, facts) == .allow else {
            throw linker.located(RecordPolicy.denial(of: "Binary/\(id)", by: .unowned, facts))
        }
        db.audit?.review?.noteWrite(breaking: [.unowned])
    }
}

extension WriteSet {
    /// Puts the records that the additions change.
    init(adding additions: [String: BinaryProtection], in view: SearchView) throws {
        self.init()
        try view.prefetch(additions.keys.map(BinaryProtection.key))
        for (id, addition) in additions.sorted(by: { $0.key < $1.key }) {
            let record: Record? = try view.record(BinaryProtection.key(id))
            let stored = try BinaryProtection(record)
            var merged: BinaryProtection = stored
            merged.formUnion(addition)
            merged.accepted = []
            guard merged != stored else { continue }
            observed += Precondition(unchanged: record).compares(BinaryProtection.key(id))
            records.append(merged.put(id))
        }
    }
}

extension Database {
    /// `$unprotect`: opens a Binary to every caller whose scopes cover it.
    package func unprotect(binary id: String) async throws(FHIRFailure) {
        let key: Bytes = KeptResource.key("Binary", id)
        let facts = RecordPolicy.Facts(restriction: .restricted, isUnowned: true)
        guard RecordPolicy.decide(access.policy, .read, facts) == .allow,
            access.policy.mode == .off || audit?.admission.auditsWrites == true
        else {
            throw .insufficientScope(
                "POST Binary/ID/$unprotect needs an administrator, or both spine/restricted and spine/override"
            )
        }
        guard try await asServer(.writeCheck).withView({ try $0.lastContent(of: key) != nil })
        else {
            throw FHIRFailure(.missing, .notFound, "Binary/\(id) is not known")
        }
        try await requireMigratedBinaries()
        var (writes, open) = (WriteSet(), BinaryProtection(isOwned: true))
        let record: Record? = try await asServer(.writeCheck).withView {
            try $0.record(BinaryProtection.key(id))
        }
        // A damaged record can be replaced.
        if let old = try? BinaryProtection(record) {
            (open.subjects, open.hasSeveralAuthors) = (old.subjects, old.hasSeveralAuthors)
        }
        writes.compares = Precondition(unchanged: record).compares(BinaryProtection.key(id))
        writes.records = [open.put(id)]
        let cleared: PutRequest = BinaryProtection().put(id, under: BinaryProtection.labelPrefix)
        if try await asServer(.writeCheck).withView({ try $0.record(cleared.key) != nil }) {
            writes.records.append(cleared)
        }
        audit?.noteWritten(key, nil, RecordUse(.update))
        audit?.review?.noteWrite(
            breaking: Set(RecordPolicy.rules(access.policy.kind, .read, facts)))
        guard try await applyUnchecked(writes) else { throw .contended(attempts: 1) }
    }

    /// Stores the protection that the erasure of a resource would lose.
    func protectBinaries(beforeErasing key: Bytes) async throws(FHIRFailure) {
        try await transact { () -> Void? in
            var writes = WriteSet(deletions: [key])
            try await BinaryRule(db: self, base: "", isErasure: true).protect(&writes)
            writes.deletions = []
            if writes.records.isEmpty, writes.resources.isEmpty { return () }
            return try await applyUnchecked(writes) ? () : nil
        }
    }

    /// Erases the protection of an erased Binary, which names patients. The label stays, since a letter may still link to it.
    func erasePatients(ofBinary id: String) async throws(FHIRFailure) {
        let key: Bytes = BinaryProtection.key(id)
        guard let record: Record = try await asServer(.writeCheck).withView({ try $0.record(key) })
        else { return }
        let kept = BinaryProtection(label: (try? BinaryProtection(record))?.label ?? .restricted)
        if kept != BinaryProtection() {
            var writes = WriteSet()
            writes.records = [kept.put(id, under: BinaryProtection.labelPrefix)]
            _ = try await applyUnchecked(writes)
        }
        _ = try await call(ExpungeCall(key: key), in: layout.directory(of: key).partition)
        try await transact { () -> Void? in
            let writes: WriteSet = try await asServer(.writeCheck).withView {
                try WriteSet(adding: [id: kept], in: $0)
            }
            return try await writes.records.isEmpty ? () : applyUnchecked(writes) ? () : nil
        }
    }

    /// - Returns: false if a condition has failed.
    func applyUnchecked(_ writes: WriteSet) async throws(FHIRFailure) -> Bool {
        try await Commit(
            db: self, base: "", wantsWarnings: false,
            subscriptions: SubscriptionRules(countMax: .max, countPerCallerMax: .max) { _, _ in }
        ).applyAudited(writes).result.succeeded
    }
}
