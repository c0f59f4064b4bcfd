import FHIRDatabase
import Primitives
import Testing

/// Chooses the events of patients' lives, and applies each to the server and the model.
final class LifeStory {
    enum Event: String, CaseIterable {
        case register, move, restrict, lift, optOut, optIn, merge, unmerge
        case die
        /// A letter whose Binary was open gets a label.
        case seal
        /// The Patient is deleted in PDS, and then its copy. Both are written again after some probes.
        case delete
        /// PDS's base is lost just after a restriction or merge, and returns after some probes.
        case lose
        /// It is corrected after a few dealings.
        case invalidate
        /// Each undoes a few new events, and replays them.
        case restore, revert
    }

    /// Each caller sends each probe once in this many steps.
    static let stepsPerRound = 24
    private static let sampledReads = 40
    private static let dealingsPerStep = 3

    let dealings: LifeDealings
    private var history: [Event] = []
    private let player: LifePlayer
    private var model: LifeModel {
        get { player.observer.model }
        set { player.observer.model = newValue }
    }

    init(_ player: LifePlayer) { (self.player, dealings) = (player, LifeDealings(player)) }

    /// Leaves record 0 restricted, opted out and merged into one of two others.
    func begin() async throws {
        for _ in 0..<3 { try await apply(.register, to: 0) }
        for event in [Event.restrict, .optOut, .merge] { try await apply(event, to: 0) }
        for record in model.living { try await dealings.apply(.nominate, to: record) }
        try await deliverNotifications()
    }

    /// Time passes only here, because messages get the wall clock's.
    func end() async throws {
        player.begin("wait")
        player.observer.letAWeekPass()
        try await dealings.lists.compare()
        try await deliverNotifications()
    }

    func playRound() async throws {
        let start = history.count
        var probes = try player.script.turns("probes").shuffled(using: &player.random)[...]
        for remaining in (1...Self.stepsPerRound).reversed() {
            let share = probes.prefix(probes.count / remaining)
            probes = probes.dropFirst(share.count)
            let all = Array(model.records.indices)
            let hidden = all.filter { model.label($0) != "" || model.has(.refused, $0) }
            for (rows, caller) in share {
                try await player.play(rows, as: caller, about: pick(all + hidden + hidden))
            }
            // The rarest possible event comes next, so that a short run has them all.
            let possible = Event.allCases.filter { event in all.contains { allows(event, $0) } }
            let counts = possible.map { event in history[start...].count { $0 == event } }
            let event = pick(zip(possible, counts).filter { $0.1 == counts.min() }).0
            try await apply(event, to: pick((all + hidden).filter { allows(event, $0) }))
            try await player.downloadExports()
            try await deal()
            if remaining % 5 == 1 { try await deliverNotifications() }
        }
    }

    func deal(except excluded: [LifeDealings.Event] = []) async throws {
        for _ in 0..<Self.dealingsPerStep { try await dealings.playOne(except: excluded) }
    }

    private func deliverNotifications() async throws {
        try await player.observer.deliverNotifications()
        dealings.lists.compareEvents()
    }

    private func pick<Value>(_ values: [Value]) -> Value { player.pick(values) }

    private func allows(_ event: Event, _ index: Int) -> Bool {
        let record = model.records[index]
        let living = model.living
        return switch event {
        case .register, .move, .optOut: true
        case .seal: !record.isSealed
        case .delete: model.label(index) != "" && !record.isDead
        case .lose: player.observer.layout.general != "fhir" && living.contains(index)
        case .restore, .revert, .invalidate: living.contains(index)
        case .restrict: record.label == ""
        // Somebody stays restricted, opted out and merged, for the probes.
        case .lift: record.label != "" && model.records.count { $0.label != "" } > 1
        case .optIn:
            model.has(.refused, index)
                && model.records.indices.contains {
                    model.has(.refused, $0) && !model.person(index).contains($0)
                }
        case .merge: living.contains(index) && living.count > 2
        case .die: allows(.merge, index) && history.contains(.unmerge)
        case .unmerge:
            record.mergedInto != nil && !model.isDead(index)
                && model.records.count { $0.mergedInto != nil } > 1
        }
    }

    /// The model changes first, so that the event's own responses are judged by the new state.
    private func apply(_ event: Event, to chosen: Int) async throws {
        let index = event == .register ? model.add() : chosen
        if event == .die || event == .invalidate { try await dealings.apply(.prescribe, to: index) }
        history.append(event)
        player.begin("\(event.rawValue)(\(index))")
        switch event {
        case .register: try await register(index)
        case .move: break
        case .seal: model.records[index].isSealed = true
        case .delete: try await delete(index)
        case .lose: return try await losePDS(index)
        case .restore, .revert: return try await recover(index, restoring: event == .restore)
        case .restrict:
            let label = history.count { $0 == .restrict } % 2 == 1 ? "V" : "R"
            (model.records[index].label, player.variables["label"]) = (label, label)
        case .lift: model.records[index].label = ""
        case .optOut: model.optOut(index)
        case .optIn: model.optIn(index)
        case .merge:
            let target = pick(model.living.filter { $0 != index })
            model.records[index].mergedInto = target
        case .unmerge:
            player.variables["survivor"] = model.records[model.survivor(index)].number
            model.unmerge(index)
        case .die:
            player.variables["rx"] = model.prescriptions.last?.id
            player.variables["unused"] = dealings.newPrescriptionID()
            model.records[index].isDead = true
        case .invalidate:
            model.records[index].isInvalidated = true
            try await player.play("invalidated", about: index)
            try await dealings.lists.compare()
            try await deal()
            model.records[index].isInvalidated = false
        }
        try await player.play(event.rawValue, about: index)
        try await player.play("after each event", about: index)
        player.variables = [:]
        try await dealings.lists.compare()
    }

    /// Plays the section "whole record", and a sample of the other reads.
    private func probeReads(about index: Int) async throws {
        try await player.play("whole record", about: index)
        let reads = try player.script.turns("probes").filter {
            $0.rows.allSatisfy { $0.text.hasPrefix("GET") && $0.check != .refused }
        }
        for (rows, caller) in reads.shuffled(using: &player.random).prefix(Self.sampledReads) {
            try await player.play(rows, as: caller, about: pick(model.person(index)))
        }
        try await player.downloadExports()
    }

    /// The model keeps the labels and merges of a deleted Patient.
    private func delete(_ index: Int) async throws {
        try await player.downloadExports()
        try await player.play("save", about: index)
        player.variables["saved"] = player.lastReply?.text
        try await player.play("deleted", about: index)
        try await player.play("whole record", about: index)
        if hasCopy(index) {
            try await player.play("copy deleted", about: index)
            try await player.play("whole record", about: index)
        }
        player.mayLackRecords = true
        try await probeReads(about: index)
        try await player.observer.deliverNotifications()
        player.mayLackRecords = false
        if hasCopy(index) { try await player.play("copy", about: index) }
    }

    /// A request may be refused meanwhile. A restriction that PDS acknowledges must hold even so.
    private func losePDS(_ index: Int) async throws {
        let observer = player.observer
        try await player.downloadExports()
        let event = pick([Event.restrict, .merge])
        if allows(event, index) { try await apply(event, to: index) }
        observer.isPDSLost = true
        try await probeReads(about: index)
        if let open = model.living.first(where: { model.label($0) == "" }) {
            player.variables["label"] = "R"
            try await player.play("restrict", about: open)
            if player.lastReply?.isSuccess == true { model.records[open].label = "R" }
            try await player.play("whole record", about: open)
            try await observer.deliverNotifications()
            observer.isPDSLost = false
            // Either outcome of a refused restriction ends here.
            model.records[open].label = ""
            try await player.play("lift", about: open)
        }
        observer.isPDSLost = false
        player.variables = [:]
        try await player.play("after each event", about: index)
        try await dealings.lists.compare()
    }

    private func hasCopy(_ index: Int) -> Bool {
        player.observer.layout.general != "fhir" && model.copyID(index) != nil
    }

    /// The model is not rolled back: the holds must keep its protections, and the replay must bring back the rest.
    private func recover(_ index: Int, restoring: Bool) async throws {
        let observer = player.observer
        try await player.downloadExports()
        let isOrderKept = pick([true, false])
        if isOrderKept { try await dealings.apply(.prescribe, to: index) }
        let prescription = model.prescriptions.count - (isOrderKept ? 1 : 0)
        let wasHeld = isOrderKept && pick([true, false])
        if wasHeld { try await dealings.apply(.release, to: prescription) }
        var point = try observer.restorePoint()
        let (earlier, acknowledged) = (model, dealings.lists.acknowledged)
        if !isOrderKept { try await dealings.apply(.prescribe, to: index) }
        if wasHeld { try await dealings.apply(.giveBack, to: prescription) }
        try await dealings.apply(.release, to: prescription)
        if pick([true, false]) { try await dealings.apply(.dispense, to: prescription) }
        // The test's revert leaves the directory alone.
        try await deal(except: restoring ? [] : [.close, .reopen])
        for event in [Event.move, .seal, .restrict, .optOut, .merge, .delete]
        where pick([true, true, false]) && allows(event, index) {
            try await apply(event, to: index)
        }
        try await point.undo(restoring: restoring, marking: true)

        player.mayLackRecords = true
        try await dealings.play("held", prescription)
        player.variables = [:]
        try await dealings.lists.compare(
            whileHeld: model.prescriptions[prescription].id, with: earlier)
        try await probeReads(about: index)
        player.mayLackRecords = false

        // The second run must find nothing to do.
        let outcomes: [ReplayOutcome] = try await point.replay() + point.replay()
        for case .setAside(let reason) in outcomes {
            observer.report("replay", reason)
        }
        if try point.hasRecoveryHolds() { observer.report("replay", "holds remain") }
        try await player.play("after each event", about: index)
        dealings.lists.acknowledged.formUnion(acknowledged)
        try await dealings.lists.compare()
    }

    /// Every record starts with a pointer and a claimed prescription, so that each probe applies to it.
    private func register(_ index: Int) async throws {
        if index == 0 { try await player.play("start", about: index) }
        try await player.play("number", about: index)
        let number = player.variables["id"] ?? ""
        if model.records.contains(where: { $0.number == number }) {
            player.observer.report("number", "\(number) was given twice")
        }
        model.records[index].number = number
        model.records[index].firstVersion = player.variables["etag"]?.filter(\.isNumber) ?? ""
        if hasCopy(index) { try await player.play("copy", about: index) }
        if index == 0 { try await player.play("subscribe", about: index) }
        try await player.play("pointer", about: index)
        model.records[index].pointer = player.variables["id"] ?? ""
        try await dealings.playFirstPrescription(of: index)
    }
}
