import AccessModel
import BackupRepository
import Primitives
import RecordModel
import RecoveryRepository
import RecoveryRestore
import StoreAPI

/// Compares keyspaces, loads, settings, users and roles at the clean moment, at the end of the archive and after the
/// recovery, and asks the audit log who made each difference.
struct AdministrativeReview {
    private typealias Fact = AdministrativeFact
    private typealias Change = Account.Change

    /// What could not be compared.
    private(set) var notes: [String] = []

    private let task: Reconciliation
    private let period: ArchivedPeriod
    private let log: AdministrativeLog
    private let survey: ClusterSurvey?
    private var clean: Fact.State = [:]
    private var end: Fact.State = [:]
    private var recovered: Fact.State = [:]

    private var isRevert: Bool { task.scope.method == .revert }

    /// - Parameter survey: nil stands for the state that the plan's method leaves.
    init(
        _ task: Reconciliation, _ period: ArchivedPeriod, _ log: AdministrativeLog,
        _ survey: ClusterSurvey?
    ) async throws {
        (self.task, self.period, self.log, self.survey) = (task, period, log, survey)
        let (early, late) = (period.spans[0].chain, period.spans[period.spans.count - 1].chain)
        clean = try await state(of: period.first, in: early)
        end = try await state(of: period.last, in: late)
        for case .created(let name) in end.keys
        where period.last.parts.contains(where: {
            $0.keyspaceName == name && period.existedWhenClean($0.family)
        }) {
            (clean[.original(keyspace: name)], end[.original(keyspace: name)]) = ("", "")
            end[.created(keyspace: name)] = nil
        }
        for id in task.scope.newKeyspaces.compactMap({ KeyspaceID(name: $0) }) {
            clean.add(.initial(of: id), of: id)
        }
        recovered = isRevert ? end : clean
        for name in task.scope.newKeyspaces { recovered[.created(keyspace: name)] = "" }
        if let start = task.scope.backupsBegin {
            notes.append(
                "keyspaces, settings, users and roles were compared only from \(start) on, when the backups begin; review their earlier changes yourself"
            )
        }
        if let survey { take(survey) }
        try await comparePolicies(early, late)
    }

    /// Its keyspaces, their retention, and the settings.
    private func state(of entry: Chain.Entry, in chain: Chain) async throws -> Fact.State {
        var state: Fact.State = [:]
        let manifest: ChainManifest = try await chain.manifest(of: entry)
        let details = try SealedDetails(opening: manifest, with: task.identities)
        for (part, sealed) in zip(entry.parts, details.keyspaces) {
            guard let id = KeyspaceID(name: part.keyspaceName) else { continue }
            if id.isPlaced {
                let isOriginal: Bool = !period.first.parts(of: part.family).isEmpty
                state[isOriginal ? .original(keyspace: id.name) : .created(keyspace: id.name)] = ""
            }
            if !part.isStalled { state.add(sealed.metadata.retention ?? .initial(of: id), of: id) }
        }
        let settings = try ClusterSettings(archived: manifest.settings, in: entry.key)
        for name in ClusterSettings.Name.allCases {
            state[.setting(name)] = settings[name]
        }
        return state
    }

    private mutating func take(_ survey: ClusterSurvey) {
        let names: Set<String> = Set(survey.groups.map(\.id.whole.name))
        recovered = recovered.filter { $0.key.keyspace.map(names.contains) != false }
        for group in survey.groups {
            let name: String = group.id.whole.name
            if let retention = group.retention { recovered.add(retention, of: group.id) }
            let (original, created): (Fact, Fact) = (
                .original(keyspace: name), .created(keyspace: name)
            )
            guard group.id.isPlaced, recovered[original] == nil, recovered[created] == nil else {
                continue
            }
            recovered[clean[original] == nil ? created : original] = ""
        }
        // A restored cluster may be at another site, with its own bucket and files.
        let chosen: [ClusterSettings.Name] =
            isRevert ? [] : [.documentBucket, .documentFolder, .epsRevocationLists]
        for case .setting(let name) in recovered.keys where !chosen.contains(name) {
            if let value = survey.settings?[name.rawValue] { recovered[.setting(name)] = value }
        }
    }

    private mutating func comparePolicies(_ early: Chain, _ late: Chain) async throws {
        let first: Policy? = try await period.atClean.policy(in: early, identities: task.identities)
        let last: Policy? = withoutInheritedAuditing(
            try await period.atEnd.policy(in: late, identities: task.identities) ?? first, first)
        guard last != nil || isRevert && survey?.policy?.isEnabled == true else { return }
        clean.add(first, isEnabled: true)
        end.add(last, isEnabled: period.last.policy != nil)
        if let policy = survey?.policy {
            recovered.add(withoutInheritedAuditing(policy, first), isEnabled: policy.isEnabled)
        } else if isRevert {
            let newest: RestorePlan = period.spans[period.spans.count - 1].plan
            let policy: Policy? = try await newest.policy(in: late, identities: task.identities)
            recovered.add(
                withoutInheritedAuditing(policy ?? last, first),
                isEnabled: (newest.segments.last ?? newest.point).policy != nil)
        } else {
            recovered.add(first, isEnabled: true)
        }
        if !isRevert {
            // A restore replaces this user.
            for fact in Array(clean.keys) + recovered.keys
            where fact == .user(Policy.rootUser) || fact.parents.first == .user(Policy.rootUser) {
                recovered[fact] = clean[fact]
            }
        }
        if survey != nil, survey?.policy == nil {
            notes.append(
                "users and roles were read from the archive, because reading the cluster's needs the role auditor"
            )
        }
        if !log.wasRead {
            notes.append(
                "no intact audit log could be read, so changes of passwords and approvers may be missing"
            )
        }
    }

    /// A new base inherits its auditing, which is no change unless somebody has set the auditing too.
    private func withoutInheritedAuditing(_ policy: Policy?, _ first: Policy?) -> Policy? {
        guard var policy, let first else { return policy }
        if let request = log.latest[.auditing], request.time > task.attack.horizon,
            !request.isTrusted
        {
            return policy
        }
        let inherited: Set<KeyspaceID> = policy.auditedReads.union(policy.auditedWrites).filter {
            $0.isPlaced && clean[.original(keyspace: $0.whole.name)] == nil
        }
        policy.auditedReads.subtract(inherited.subtracting(first.auditedReads))
        policy.auditedWrites.subtract(inherited.subtracting(first.auditedWrites))
        return policy
    }

    /// In an order in which their remedies work, and otherwise in that of their descriptions.
    func changes(with loads: [KeyspaceID: KeyJoin.Load], isForecast: Bool) -> [Account.Change] {
        var changes: [Change] = []
        var facts: Set<Fact> = Set(clean.keys).union(end.keys).union(recovered.keys)
        for (keyspace, load) in loads where load.records > 0 {
            let created: Fact = .created(keyspace: keyspace.name)
            facts.remove(created)
            let exists: Bool = !keyspace.isPlaced || recovered[created] != nil
            changes.append(
                change(
                    of: load, in: keyspace,
                    isPresent: isForecast || isRevert ? isRevert && exists : load.isPresent))
        }
        // A grant is revoked before its user or role is deleted, and given after they are added.
        let dependent: Set<Fact> = facts.filter { !$0.parents.isEmpty }
        let present: Set<Fact> = dependent.filter { recovered[$0] != nil }
        changes += facts.subtracting(dependent).compactMap(change(of:))
        if isRevert { changes += log.latest.compactMap(unarchivedChange) + undatedApprovers }
        let stages: [[Change]] = [
            present.compactMap(change(of:)), changes,
            dependent.subtracting(present).compactMap(change(of:)),
        ]
        return stages.flatMap { (stage: [Change]) -> [Change] in
            stage.sorted { ($0.description, $0.sentence) < ($1.description, $1.sentence) }
        }
    }

    /// The last request that can have given the fact this value.
    private func source(of fact: Fact, as value: String?) -> AdministrativeLog.Request? {
        let own: [AdministrativeLog.Request] = [log.latest[fact]].compactMap(\.self).filter {
            !$0.isRemoval || value == nil
        }
        let removals: [AdministrativeLog.Request] = fact.parents.compactMap { log.latest[$0] }
            .filter { $0.isRemoval && value == nil }
        return (own + removals).max { $0.time < $1.time }
    }

    private func change(of fact: Fact) -> Change? {
        let (before, last, now) = (clean[fact], end[fact], recovered[fact])
        switch fact {
        case .retention, .recordPolicy, .auditing:
            // One of the states does not say.
            guard before != nil, now != nil, now != before || last != nil else { return nil }
        default: break
        }
        let isInForce: Bool = now != before
        let value: String? = isInForce ? now : last
        var request: AdministrativeLog.Request? = source(of: fact, as: value)
        var change = Change(
            state: .open, description: fact.change(to: value), keyspace: fact.keyspace)
        guard value != before else {
            guard let request, fact.givesRights(as: now), log.isNamed(request) else {
                return nil
            }
            (change.state, change.author, change.time) = (.urgent, request.actor, request.time)
            change.remedy =
                "its author is excluded; unless it is honest, use \(fact.command(for: now == "off" ? "on" : nil))"
            return change
        }
        // An earlier request explains the clean state, and not its change.
        if request.map({ $0.time <= task.attack.horizon }) == true { request = nil }
        (change.author, change.time) = (request?.actor, request?.time)
        let isExcluded: Bool = request.map(log.isExcluded) == true
        guard isInForce else {
            change.description += ", which \(isRevert ? "has been undone" : "a restore undoes")"
            if isExcluded || isRevert {
                change.state = .settled
            } else if case .created(let name) = fact {
                change.remedy =
                    "if it was honest, bring it back, with any excluded writes in it, with "
                    + restoreCommand(
                        name, at: task.scope.until,
                        renamed: recovered[.original(keyspace: name)] != nil)
            } else {
                change.remedy = "if it was honest, repeat it with \(fact.command(for: last))"
            }
            return change
        }
        var undoing: String = fact.command(for: before)
        var canBeUndone: Bool = true
        if case .original(let name) = fact {
            canBeUndone = recovered[.created(keyspace: name)] == nil
            undoing = restoreCommand(name, at: task.scope.clean, renamed: !canBeUndone)
        }
        if isExcluded {
            (change.state, change.remedy) = (
                canBeUndone ? .unaccounted : .urgent, "undo it with \(undoing)"
            )
        } else if let request, isHonest(request) {
            change.state = .settled
        } else {
            let isUrgent: Bool =
                fact.givesRights(as: now) || fact == .original(keyspace: fact.keyspace ?? "")
            (change.state, change.remedy) = (
                isUrgent ? .urgent : .open, "unless it was honest, undo it with \(undoing)"
            )
        }
        return change
    }

    /// No rule names its author, or excludes everybody at its time.
    private func isHonest(_ request: AdministrativeLog.Request) -> Bool {
        !log.isNamed(request)
            && (request.isTrusted || !task.attack.coversEverybody(at: request.time))
    }

    private func restoreCommand(_ keyspace: String, at time: UTCTime, renamed: Bool) -> String {
        let newName: String = (keyspace.hasPrefix("fhir") ? "fhir-" : "") + "recovered"
        // A running cluster takes a keyspace only with `--as`.
        let words: [String] = [
            "backup", "restore", task.scope.repository, "--keyspace", keyspace,
            "--as", renamed ? newName : keyspace, "--to-time", "\(time)",
        ]
        return Fact.command(words + task.scope.options)
    }

    private func change(of load: KeyJoin.Load, in keyspace: KeyspaceID, isPresent: Bool) -> Change {
        let name: String = keyspace.name
        let requests: [AdministrativeLog.Request] = [
            Fact.load(keyspace: name), .created(keyspace: name),
        ]
        .compactMap { log.latest[$0] }
        // Under a restore, the newest request may be the one that has brought the load back.
        let request: AdministrativeLog.Request? =
            requests.first(where: log.isExcluded) ?? requests.first
        var change = Change(
            state: .settled,
            description:
                "keyspace \(name) was loaded with \(load.records.counting("record")) after the clean moment",
            author: request?.actor, time: request?.time, keyspace: name, records: load.records)
        let removal: String =
            keyspace.isPlaced
            ? Fact.load(keyspace: name).command(for: nil) : "a restore into a new cluster"
        switch (isPresent, request.map(log.isExcluded)) {
        case (true, true?):
            (change.state, change.remedy) = (.unaccounted, "undo it with \(removal)")
        case (true, _) where isRevert && request.map(isHonest) != true:
            (change.state, change.remedy) = (.open, "unless it was honest, undo it with \(removal)")
        case (true, _): break
        case (false, true?): change.description += ", and the recovered cluster lacks them"
        case (false, _):
            change.description += ", and the recovered cluster lacks them"
            let isAtEnd: Bool = period.last.parts.contains { $0.keyspaceName == name }
            let isLatest: Bool = isAtEnd && !load.hasExcludedWrites
            let isTaken: Bool =
                !keyspace.isPlaced
                || [Fact.original(keyspace: name), .created(keyspace: name)].contains {
                    recovered[$0] != nil
                }
            change.state = isAtEnd ? .urgent : .open
            change.remedy =
                "if the load was honest, bring it back with "
                + restoreCommand(
                    name, at: isLatest ? task.scope.until : load.archived, renamed: isTaken)
                + (isLatest ? "" : ", and replay its later writes")
        }
        return change
    }

    /// A restore carries none of these into the new cluster.
    private func unarchivedChange(_ fact: AdministrativeFact, _ request: AdministrativeLog.Request)
        -> Change?
    {
        let isExcluded: Bool = log.isExcluded(request)
        var remedy: String = "have another administrator set it with \(fact.command(for: ""))"
        switch fact {
        case .password(let user):
            // A new user is listed as such.
            guard isExcluded, recovered[.user(user)] != nil, clean[.user(user)] != nil else {
                return nil
            }
            // After the plan's end, this may be the owner of a stolen name who takes it back.
            if request.actor == user, request.time > task.scope.until {
                return Change(
                    state: .urgent, description: fact.change(to: ""), author: request.actor,
                    time: request.time, remedy: "unless your team did that, \(remedy)")
            }
        case .approver(let name):
            let enrolled: Bool? = survey?.policy?.twoPerson.approvers.keys.contains {
                $0.debugDescription == name
            }
            guard enrolled != request.isRemoval, isExcluded || request.time > task.scope.clean
            else { return nil }
            remedy = "undo it with \(fact.command(for: request.isRemoval ? "" : nil))"
        case .twoPersonRule, .backups: guard isExcluded else { return nil }
        default: return nil
        }
        return Change(
            state: isExcluded ? .unaccounted : .settled,
            description: fact.change(to: request.isRemoval ? nil : ""),
            author: request.actor, time: request.time, remedy: isExcluded ? remedy : nil)
    }

    private var undatedApprovers: [Change] {
        guard !log.wasRead, let approvers = survey?.policy?.twoPerson.approvers else { return [] }
        return approvers.keys.filter {
            log.latest[.approver(quotedName: $0.debugDescription)] == nil
        }.map {
            Change(
                state: .urgent,
                description: "approver \($0) may have been added after the clean moment",
                remedy: "check the key, or use \(Fact.command(["approval", "remove", $0]))")
        }
    }
}
