import AccessModel
import FHIRCore
import FHIRSearch
import FHIRValidation
import JSON
import Primitives
import RecordModel
import RecordStore

/// Gathers the facts that `RecordPolicy` decides on, for one caller in one base.
struct PolicyCheck: Sendable {
    var caller: RecordPolicy.Caller
    let services: BaseServices
    /// The caller's name. It may read the unowned Binaries that it has written.
    var actor: String?

    /// Erasure has a right of its own, which no rule may block.
    var erasing: PolicyCheck {
        var check = self
        check.caller.rights = [.restricted, .override]
        return check
    }

    private var summaryPrefix: String { services.rules.summaryPrefix }

    private var redacts: Bool {
        caller.mode == .enforced && caller.kind != .administrator
            && !caller.rights.contains(.restricted)
    }
    private var hidesSummaries: Bool {
        caller.mode == .enforced && services.has(.summaries) && !caller.rights.contains(.override)
    }

    private var hidesUnowned: Bool {
        caller.mode == .enforced && caller.kind != .administrator
            && !caller.rights.contains(.override)
    }

    /// The prefixes of the records that may be withheld without a label of their own.
    private var guarded: [String] {
        redacts
            ? services.owners.filter { $0.role != .registry }.flatMap(\.prefixes)
                + (caller.kind == .user ? ["Bundle/", "Binary/"] : ["Binary/"])
            : (hidesSummaries ? [summaryPrefix] : []) + (hidesUnowned ? ["Binary/"] : [])
    }

    /// nil if nothing is hidden from the caller.
    var screen: Screen? {
        guard redacts || hidesSummaries || hidesUnowned else { return nil }
        return Screen(redacts: redacts, guarded: guarded.map { Bytes($0.utf8) }) {
            resource, latest, view in
            if latest == nil, let index = resource.index,
                !mayWithhold(resource.record, index: index)
            {
                return resource
            }
            let facts =
                try resource.isRemains
                ? facts(ofErased: resource, in: view)
                : facts(of: Filing(resource.tree), latest: latest, in: view)
            return switch RecordPolicy.decide(caller, .read, facts) {
            case .allow: resource
            case .hideFields: Redaction.apply(to: resource, facts.restriction)
            case .deny: nil
            }
        }
    }

    /// Whether every resource of the type needs the screen.
    func guards(_ type: String) -> Bool { redacts && Filing.personTypes.contains(type) }

    /// False if the latest version of a resource can be shown without being parsed.
    ///
    /// - Parameter index: of the record's value, if the caller has it.
    func mayWithhold(_ record: Record, index: CompactJSON? = nil) -> Bool {
        if guarded.contains(where: { record.key.starts(with: $0.utf8) }) { return true }
        guard redacts else { return false }
        let type = ResourceKey(record.key)?.type ?? ""
        guard !guards(type), let stored = index ?? CompactJSON(record.value) else { return true }
        return stored.read { (resource: CompactJSON.Value) -> Bool in
            if Filing.nesting.contains(where: { resource[$0] != nil }) { return true }
            guard let meta = resource["meta"] else { return false }
            return ArraySlice<UInt8>(meta.bytes).contains(run: Bytes("security".utf8))
        }
    }

    func exportWarning(files: [String]) -> String? {
        if redacts {
            return
                "The record policy leaves out restricted patients' details, and the summaries of patients who have opted out"
        }
        return hidesSummaries && files.contains("DocumentReference")
            ? "The record policy leaves out the summaries of patients who have opted out" : nil
    }

    /// Whether a rule can apply to the caller's read of a resource.
    func concerns(_ key: Bytes, _ filing: Filing?) -> Bool {
        guard caller.kind != .administrator else {
            return key.starts(with: summaryPrefix.utf8)
        }
        return mayBeOwned(key) || key.starts(with: "Binary/".utf8)
            || filing.map { $0.label != .unrestricted || !$0.people.isEmpty } == true
    }

    func mayBeOwned(_ key: Bytes) -> Bool {
        services.owners.contains { $0.prefixes.contains { key.starts(with: $0.utf8) } }
    }

    func owner(of filing: Filing, in view: SearchView) throws -> RecordOwner? {
        try services.owners.first { try $0.owns(filing, in: view) }
    }

    /// The facts that would have withheld an erased version. If its note is lost, they are the strictest of its type.
    private func facts(ofErased remains: Resource, in view: SearchView) throws -> RecordPolicy.Facts
    {
        let (key, noted): (Bytes, JSONValue?) = (remains.record.key, remains.tree["withheld"])
        var facts = RecordPolicy.Facts(isBinary: true)
        if services.has(.summaries), key.starts(with: summaryPrefix.utf8) {
            facts.isOptedOut = try services.rules.isOptedOut(
                String(decoding: key.dropFirst(summaryPrefix.utf8.count), as: UTF8.self), in: view)
        }
        guard !remains.isLost else {
            (facts.label, facts.isUnowned) = (.restricted, remains.key.type == "Binary")
            if guarded.contains(where: { key.starts(with: $0.utf8) }) {
                facts.restriction = .restricted
            }
            return facts
        }
        func names(_ member: String) -> Set<String> {
            Set(noted?[member]?.array?.compactMap(\.string) ?? [])
        }
        if noted?["labelled"] == true { facts.label = .restricted }
        facts.isUnowned = noted?["onlyFor"].map { $0.string != actor || actor == nil } ?? false
        facts.restriction = try view.patientRecords.restriction(
            ids: names("patients"), numbers: names("numbers"))
        return facts
    }

    /// It leaves out the facts that cannot affect a read by this caller.
    ///
    /// - Parameter view: without confinement.
    func facts(of filing: Filing, latest: Resource? = nil, in view: SearchView) throws
        -> RecordPolicy.Facts
    {
        var facts = RecordPolicy.Facts(
            label: max(
                filing.wholeLabel, latest.map { Filing($0.tree).wholeLabel } ?? .unrestricted))
        if filing.type == "Binary", caller.kind != .administrator {
            let records: PatientRecords = view.patientRecords
            let stored: BinaryProtection = try records.protection(
                ofBinary: filing.id, versions: [filing.tree] + (latest.map { [$0.tree] } ?? []),
                services: services.owners)
            (facts.isBinary, facts.label) = (true, max(facts.label, stored.label))
            facts.isUnowned =
                try !stored.isOwned
                && (actor == nil || records.author(ofBinary: filing.id) != actor)
            facts.restriction = try records.restriction(
                ids: stored.patients, numbers: stored.numbers)
            return facts
        }
        let name = "\(filing.type)/\(filing.id)"
        if services.has(.summaries), name.hasPrefix(summaryPrefix) {
            facts.isOptedOut = try services.rules.isOptedOut(
                String(name.dropFirst(summaryPrefix.count)), in: view)
        }
        guard caller.kind != .administrator else { return facts }
        let people = filing.people
        // A Bundle's owner costs a lookup, and matters only if its patient is restricted.
        let messaging: RecordOwner? = filing.type == "Bundle" ? services.owner(.messaging) : nil
        let mayBeMessage = messaging != nil
        if !mayBeMessage { facts.service = try owner(of: filing, in: view) }
        guard !people.isEmpty || facts.service != nil || mayBeMessage else { return facts }
        let isPatient = filing.type == "Patient"
        // Only a later version may say who the person is.
        var versions = [filing] + (latest.map { [Filing($0.tree)] } ?? [])
        // A message may name no patient, whom only its Task names then.
        if let messaging, people.isEmpty {
            versions += try messaging.tasks(of: name, in: view).map {
                Filing(try $0.resource(in: view).tree)
            }
        }
        var described: [JSONObject] = versions.flatMap(\.people)
        guard let linked: [Filing] = try view.patientRecords.linkedPeople(of: described) else {
            // The links that are not followed may lead to anybody.
            facts.restriction = .veryRestricted
            if mayBeMessage { facts.service = try owner(of: filing, in: view) }
            return facts
        }
        versions += linked
        described += linked.flatMap(\.people)
        let numbers = Set(described.flatMap(PatientMentions.numbers)).union(
            isPatient ? [] : versions.flatMap(\.mentions.numbers))
        var labels = people.map { Demographics.Confidentiality(restrictionOf: $0) }
        if Filing.personTypes.contains(filing.type) { labels.append(facts.label) }
        // A count by name heeds only a Patient's `V`, so another's label hides no name.
        labels += linked.map { min($0.label, .restricted) }
        // An invalidation may have replaced the label `R`. That holds in a restored copy of the registry's base too.
        if isPatient, NHSNumber.isValid(filing.id),
            Demographics.Confidentiality(latest?.tree ?? filing.tree) == .invalidated
        {
            labels.append(.restricted)
        }
        labels.append(
            try view.patientRecords.restriction(
                ids: isPatient ? [filing.id] : Set(versions.flatMap(\.mentions.ids)),
                numbers: numbers))
        facts.restriction = labels.max() ?? .unrestricted
        if mayBeMessage, ["message", "collection"].contains(filing.tree["type"]),
            try view.record(Bytes(name.utf8)) == nil
        {
            // A revert deletes messages, whose history no Task marks. One of Parameters may then be about anybody.
            if numbers.isEmpty,
                filing.tree["entry"]?.array?.first?["resource"]?["resourceType"] == "Parameters"
            {
                facts.restriction = max(facts.restriction, .restricted)
            }
            if facts.restriction != .unrestricted { facts.service = messaging }
        } else if mayBeMessage, facts.restriction != .unrestricted {
            facts.service = try owner(of: filing, in: view)
            if facts.service == nil, people.isEmpty { facts.restriction = .unrestricted }
        }
        return facts
    }
}

extension Database {
    /// nil if no policy applies to the caller.
    var policy: PolicyCheck? { policy(for: access) }

    func policy(for access: FHIRAccess) -> PolicyCheck? {
        access.policy.mode == .off
            ? nil : PolicyCheck(caller: access.policy, services: services, actor: access.actor)
    }

    /// For checks that disclose nothing. The scopes still apply.
    var unscreened: Database {
        acting(for: FHIRAccess(grant: access.grant, actor: access.actor), audit: audit)
            .relaxingHolds(to: .unscreened)
    }

    /// Whether neither the scopes nor the policy can hide anything from a search of the type.
    func seesAll(of type: String) -> Bool {
        !isConfined(.search, type) && policy?.screen?.affects(type) != true
    }

    /// A version that the caller has named, as it may see it.
    ///
    /// - Throws: `denied` if it is withheld.
    func disclosed(_ version: RecordVersion, in view: SearchView) throws -> RecordVersion {
        if let shown = try view.screened(version) { return shown }
        try explainHold(on: version.key, in: view)
        guard let policy,
            let stored = version.content.flatMap({ Resource($0, position: version.position) })
        else { throw FHIRFailure.concealed(version.key) }
        let facts = try view.asServer(.policyFacts) {
            try policy.facts(
                of: Filing(stored.tree), latest: view.latestContent(after: stored), in: view)
        }
        guard case .deny(let rule) = RecordPolicy.decide(policy.caller, .read, facts) else {
            throw FHIRFailure.concealed(version.key)
        }
        throw RecordPolicy.denial(of: String(decoding: version.key, as: UTF8.self), by: rule, facts)
    }

    /// The restriction that applies to a service's response; nil if there is none. It also applies to administrators, and
    /// with authentication off. An override is noted for the audit log.
    package func restriction(of patient: PatientIdentity?) -> Demographics.Confidentiality? {
        guard let level = patient?.restriction, level != .unrestricted else { return nil }
        var caller = access.policy
        (caller.kind, caller.mode) = (.system, caller.mode == .off ? .enforced : caller.mode)
        guard RecordPolicy.decide(caller, .read, .init(restriction: level)) == .allow else {
            return level
        }
        audit?.review?.noteRead(breaking: [.restriction])
        return nil
    }
}
