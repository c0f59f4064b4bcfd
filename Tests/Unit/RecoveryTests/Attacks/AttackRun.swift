import AccessModel
import Primitives
import RecordModel
import StoreAPI
import Synchronization

@testable import RecoveryRestore
@testable import RecoveryRepository

/// Plays an `AttackScript` in a `MemoryCluster`, and tells the model what each client meant.
final class AttackRun {
    typealias Name = AttackModel.Name
    typealias Change = AttackModel.Change

    /// A change of a setting, a user or a keyspace.
    struct Administration {
        var actor: String
        var time: UTCTime
        var isForged: Bool
        /// The words by which an account names it.
        var subject: String
        var isInForce: (MemoryCluster) -> Bool
        var undo: (MemoryCluster) -> Void
    }

    final class Transcript: Sendable {
        let lines = Mutex<[String]>([])

        func add(_ line: String) { lines.withLock { $0.append(line) } }
    }

    private static let patients: [String] = (0..<8).map { "p\($0)" }

    let script: AttackScript
    let transcript = Transcript()
    var cluster: MemoryCluster
    var backups: MemoryBackups
    var model = AttackModel()
    /// The cluster's records.
    var live: AttackModel.Records = [:]
    var administration: [Administration] = []
    /// The records that an earlier recovery has left to people.
    var listedEarlier: Set<Name> = []
    var tally = AttackTally()
    var random: SeededGenerator
    private var lastNumber: Int = 100

    init(_ script: AttackScript) async throws {
        (self.script, random) = (script, SeededGenerator(seed: ~script.seed))
        let cluster = try MemoryCluster(isPartitioned: script.isPartitioned)
        var records: AttackModel.Records = [:]
        let (base, content) = (cluster.base.name, AttackModel.Content(notes: ["the-first-text"]))
        for number in 0..<64 { records[Name(keyspace: "default", key: "note/\(number)")] = content }
        for id in Self.patients { records[Name(keyspace: base, key: "Patient/\(id)")] = content }
        let losesAllergies: Bool = script.steps.contains {
            $0.action == .massDeletion(ofAllergies: true, count: 4)
        }
        for number in 0..<(losesAllergies ? 24 : 8) {
            records[Name(keyspace: base, key: "AllergyIntolerance/\(number)")] =
                AttackModel.Content(
                    notes: content.notes, patient: Self.patients[number % Self.patients.count])
        }
        for keyspace in ["default", base] {
            try await cluster.write(
                records.keys.filter { $0.keyspace == keyspace }.sorted().map { ($0, records[$0]) },
                by: "ann")
        }
        (self.cluster, backups) = (cluster, try await MemoryBackups(of: cluster))
        (model.start, live) = (records, records)
    }

    func play() async throws {
        let start: UTCTime = cluster.now.adding(seconds: 60)
        for step in script.steps {
            cluster.clock.now = max(
                cluster.now, start.adding(microseconds: 1_000 * Int64(step.milliseconds)))
            try await take(step)
        }
        cluster.clock.now = cluster.now.adding(seconds: 60)
    }

    func take(_ step: AttackScript.Step) async throws {
        switch step.action {
        case .segment: try await archive()
        case .point:
            transcript.add("point")
            try await backups.point()
        case .earlierRecovery: try await recoverFromEarlierAttack()
        case .setting: changeSetting(step)
        case .user: addUser(step)
        case .load: try await loadKeyspace(step)
        default: try await commit(changes(for: step.action), step)
        }
    }

    private func archive() async throws {
        transcript.add("segment")
        try await backups.segment()
    }

    // MARK: Records

    private func number() -> Int {
        lastNumber += 1
        return lastNumber
    }

    private func names(_ type: String) -> [Name] {
        let loaded: String = MemoryCluster.loaded.name
        return live.keys.filter { $0.key.hasPrefix(type) && $0.keyspace != loaded }.sorted()
    }

    /// It prefers the records of the last events, so that honest writes and forgeries meet. Those may be deleted.
    private func anyName() -> Name {
        let recent: [Name] = model.events.suffix(4).map { $0.changes[0].target }
        if !recent.isEmpty, random.below(3) == 0 { return random.pick(recent) }
        let chosen: [Name] = names(random.pick(["note", "AllergyIntolerance", "Patient"]))
        return random.pick(chosen.isEmpty ? names("note") : chosen)
    }

    private func change(_ name: Name, _ edit: AttackModel.Edit) -> Change {
        let isAllergy: Bool = name.type == "AllergyIntolerance"
        return Change(name: name, edit: edit, route: isAllergy ? [live[name]?.patient ?? "p0"] : [])
    }

    private func changes(for action: AttackScript.Action) -> [Change] {
        let note: String = "n\(number())"
        let patients: [Name] = names("Patient")
        let merged: [Name] = patients.filter { live[$0]?.survivor != nil }
        switch action {
        case .update: return [change(anyName(), .append(note))]
        case .replace: return [change(anyName(), .replace(note))]
        case .delete: return [anyName()].filter { live[$0] != nil }.map { change($0, .delete) }
        case .expunge:
            let type: String = random.below(4) == 0 ? "Patient" : "AllergyIntolerance"
            let recent: [Name] = model.events.suffix(3).map { $0.changes[0].target }
                .filter { $0.type == type && live[$0] != nil }
            return (recent + names(type).shuffled(using: &random)).prefix(1).map {
                change($0, .expunge)
            }
        case .transaction:
            let chosen: [Name] = (0..<4).map { _ in anyName() }
            return Set(chosen.filter { $0.keyspace == chosen[0].keyspace }).sorted().map {
                change($0, .append(note))
            }
        case .create(let count):
            return (0..<count).map { _ in
                change(Name(keyspace: "default", key: "note/\(number())"), .append(note))
            }
        case .merge:
            let pair: [Name] = patients.filter { !merged.contains($0) }.shuffled(using: &random)
            return pair.count < 2 ? [] : [change(pair[0], .link(pair[1].patient))]
        case .unmerge: return merged.isEmpty ? [] : [change(random.pick(merged), .link(nil))]
        case .patientWrite:
            guard !patients.isEmpty else { return [] }
            let patient: Name = random.pick(
                merged.isEmpty || random.below(4) == 0 ? patients : merged)
            var route: [String] = [patient.resourceID]
            while let next = live[patient.with(patient: route[route.count - 1])]?.survivor,
                !route.contains(next)
            {
                route.append(next)
            }
            let allergy = Name(keyspace: patient.keyspace, key: "AllergyIntolerance/\(number())")
            return [
                Change(name: random.pick([patient, allergy]), edit: .append(note), route: route)
            ]
        case .massDeletion(let ofAllergies, let count):
            return names(ofAllergies ? "AllergyIntolerance" : "note").shuffled(using: &random)
                .prefix(count).map { change($0, .delete) }
        case .massOverwrite(let count):
            return names("note").filter { live[$0]?.notes == ["the-first-text"] }
                .shuffled(using: &random).prefix(count).map {
                    change($0, .replace("PAY-US-\(note)"))
                }
        case .birthDate, .patientNote:
            let edit: AttackModel.Edit =
                action == .birthDate ? .born("1\(number())") : .append(note)
            return patients.isEmpty ? [] : [change(random.pick(patients), edit)]
        case .setting, .user, .load, .segment, .point, .earlierRecovery: return []
        }
    }

    private func commit(_ changes: [Change], _ step: AttackScript.Step) async throws {
        guard let first = changes.first else { return }
        for change in changes { AttackModel.apply(change, to: &live) }
        if first.edit == .expunge {
            // It also erases the versions that are not archived yet. Nobody could then name their transactions, or know
            // of a merge.
            if script.style == .transactions || first.name.patient != nil || random.below(2) == 0 {
                try await archive()
            }
            try await cluster.expunge(first.name, by: step.actor)
        } else {
            try await cluster.write(changes.map { ($0.target, live[$0.target]) }, by: step.actor)
        }
        guard let (group, version) = try cluster.newest(first.target.bytes, in: first.name.id)
        else {
            throw ModelFailure(description: "\(first.target) has no version after its write")
        }
        let event = AttackModel.Event(
            actor: step.actor, time: UTCTime(microseconds: version.timestamp.microseconds),
            changes: changes, isForged: step.isForged,
            isExcluded: step.actor == "registry" && step.action == .birthDate,
            commit: (group.name, version.modRevision.rawValue))
        model.events.append(event)
        let edits: [String] = changes.map { change in
            "\(change.target) \(change.edit)"
                + (change.route.count > 1 ? " through \(change.route)" : "")
        }
        note(
            step, at: event.time, "\(group)@\(version.modRevision) \(edits.joined(separator: ", "))"
        )
        if version.transaction != nil { tally.add("transaction across partitions") }
    }

    private func note(_ step: AttackScript.Step, at time: UTCTime, _ text: String) {
        let kind: String = step.isForged ? "forged" : "honest"
        transcript.add("\(time) \(kind) \(step.actor): \(text)")
        tally.add("\(kind) \("\(step.action)".prefix { $0 != "(" })")
    }

    // MARK: Administration

    private func administer(
        _ step: AttackScript.Step, _ subject: String,
        isInForce: @escaping (MemoryCluster) -> Bool, undo: @escaping (MemoryCluster) -> Void
    ) {
        administration.append(
            Administration(
                actor: step.actor, time: cluster.now, isForged: step.isForged, subject: subject,
                isInForce: isInForce, undo: undo))
        note(step, at: cluster.now, subject)
    }

    private func changeSetting(_ step: AttackScript.Step) {
        let name: ClusterSettings.Name = step.isForged ? .receiptRetention : .epsRetention
        guard cluster.settings.values[name] == nil else { return }
        cluster.settings.values[name] = "40d"
        cluster.audit("Settings/Set", "name: \"\(name.rawValue)\"", by: step.actor)
        administer(
            step, "setting \(name.rawValue)", isInForce: { $0.settings.values[name] != nil },
            undo: { $0.settings.values[name] = nil })
    }

    private func addUser(_ step: AttackScript.Step) {
        let name: String = "user\(number())"
        var user = User()
        user.roles = ["root"]
        cluster.state.policy?.users[name] = user
        cluster.policyChanged = cluster.tick()
        cluster.audit("Auth/UserAdd", "name: \"\(name)\"", by: step.actor)
        cluster.audit("Auth/UserGrantRole", "user: \"\(name)\" role: \"root\"", by: step.actor)
        administer(
            step, "user \(name)", isInForce: { $0.state.policy?.users[name] != nil },
            undo: { $0.state.policy?.users[name] = nil })
    }

    private func loadKeyspace(_ step: AttackScript.Step) async throws {
        let id: KeyspaceID = MemoryCluster.loaded
        guard cluster.state.shards[id] == nil else { return }
        let donor = try Archive()
        try donor.shard.change((0..<3).map { put("note/\($0)", Bytes("loaded".utf8)) })
        try await donor.point()
        let source = try RenamedSource(try await donor.source(.latest), as: id, replicas: 1)
        cluster.audit("Recovery/BeginRestore", "keyspace: \"\(id)\"", by: step.actor)
        cluster.state.shards[id] = try await load(source, batchBytes: 1 << 20, clock: cluster.clock)
        administer(
            step, "keyspace \(id)", isInForce: { $0.state.shards[id] != nil },
            undo: { $0.state.shards[id] = nil })
        let changes: [Change] = (0..<3).map {
            Change(name: Name(keyspace: id.name, key: "note/\($0)"), edit: .replace("loaded"))
        }
        for change in changes { AttackModel.apply(change, to: &live) }
        // A load has no author in the archive, so no exclusion covers its records.
        model.events.append(AttackModel.Event(actor: "", time: epoch, changes: changes))
    }
}

/// Counts the kinds of attacks and outcomes, so that a test can show that it has met them.
struct AttackTally: CustomStringConvertible {
    private var counts: [String: Int] = [:]

    var description: String {
        counts.filter { $0.value > 0 }.map { "\($0) (\($1))" }.sorted().joined(separator: ", ")
    }

    subscript(name: String) -> Int { counts[name] ?? 0 }

    mutating func add(_ name: String, _ count: Int = 1) { counts[name, default: 0] += count }
    mutating func add(_ other: AttackTally) { counts.merge(other.counts, uniquingKeysWith: +) }
}
