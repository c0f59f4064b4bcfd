import FHIRDatabase
import NHSRecords
import Primitives
import Testing

/// Chooses the events of patients' lives, and applies each to the server and the model.
final class LifeStory {
    enum Event: String, CaseIterable {
        case register, move, restrict, lift, optOut, optIn, merge, unmerge
        case prescribe, release, giveBack, dispense, die
        /// Each undoes a few new events, and replays them.
        case restore, revert
    }

    /// Each caller sends each probe once in this many steps.
    static let stepsPerRound = 2 * Event.allCases.count
    private static let probesWhileHeld = 40
    private static let pharmacies = ["FA001", "FA002"]

    private(set) var history: [(event: Event, record: Int)] = []
    private let player: LifePlayer
    private var serial = 0
    private var model: LifeModel {
        get { player.observer.model }
        set { player.observer.model = newValue }
    }

    init(_ player: LifePlayer) { self.player = player }

    /// Leaves record 0 restricted, opted out and merged into one of two others.
    func begin() async throws {
        for _ in 0..<3 { try await apply(.register, to: 0) }
        for event in [Event.restrict, .optOut, .merge] { try await apply(event, to: 0) }
        try await player.observer.deliverNotifications()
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
            let counts = possible.map { event in history[start...].count { $0.event == event } }
            let event = pick(zip(possible, counts).filter { $0.1 == counts.min() }).0
            try await apply(event, to: pick((all + hidden).filter { allows(event, $0) }))
            try await player.downloadExports()
            if remaining % 5 == 1 { try await player.observer.deliverNotifications() }
        }
    }

    private func pick<Value>(_ values: [Value]) -> Value {
        values.randomElement(using: &player.random)!
    }

    private var living: [Int] {
        model.records.indices.filter { model.survivor($0) == $0 && !model.isDead($0) }
    }

    private func allows(_ event: Event, _ index: Int) -> Bool {
        let record = model.records[index]
        let open = record.prescriptions.last.flatMap { $0.isClaimed ? nil : $0 }
        return switch event {
        case .register, .move, .optOut: true
        case .restore, .revert: living.contains(index)
        case .restrict: record.label == ""
        // Somebody stays restricted, opted out and merged, for the probes.
        case .lift: record.label != "" && model.records.count { $0.label != "" } > 1
        case .optIn:
            model.has(.refused, index)
                && model.records.indices.contains {
                    model.has(.refused, $0) && !model.person(index).contains($0)
                }
        case .merge: living.contains(index) && living.count > 2
        case .die: allows(.merge, index) && history.contains { $0.event == .unmerge }
        case .unmerge:
            record.mergedInto != nil && !model.isDead(index)
                && model.records.count { $0.mergedInto != nil } > 1
        case .prescribe: living.contains(index) && open == nil
        case .release: open != nil && open?.holder == nil && !model.isDead(index)
        case .giveBack, .dispense: open?.holder != nil && !model.isDead(index)
        }
    }

    /// The model changes first, so that the event's own responses are judged by the new state.
    private func apply(_ event: Event, to chosen: Int) async throws {
        let index = event == .register ? model.add() : chosen
        history.append((event, index))
        player.step = history.count
        switch event {
        case .register: try await register(index)
        case .move: break
        case .restore, .revert: return try await recover(index, restoring: event == .restore)
        case .restrict:
            let label = history.count { $0.event == .restrict } % 2 == 1 ? "V" : "R"
            (model.records[index].label, player.variables["label"]) = (label, label)
        case .lift: model.records[index].label = ""
        case .optOut: model.optOut(index)
        case .optIn: model.optIn(index)
        case .merge:
            let target = pick(living.filter { $0 != index })
            model.records[index].mergedInto = target
        case .unmerge:
            player.variables["survivor"] = model.records[model.survivor(index)].number
            model.unmerge(index)
        case .prescribe, .release, .giveBack, .dispense: advancePrescription(event, index)
        case .die:
            advancePrescription(.prescribe, index)
            player.variables["unused"] = newPrescriptionID()
            model.records[index].isDead = true
        }
        try await player.play(event.rawValue, about: index)
        try await player.play("after each event", about: index)
        player.variables = [:]
    }

    /// The model is not rolled back: the holds must keep its protections, and the replay must bring back the rest.
    private func recover(_ index: Int, restoring: Bool) async throws {
        let observer = player.observer
        try await player.downloadExports()
        if allows(.prescribe, index), pick([true, false]) {
            try await apply(.prescribe, to: index)
        }
        var point = try observer.restorePoint()
        let others: [Event] = [.dispense, .move, .restrict, .optOut, .merge].filter { _ in
            pick([true, true, false])
        }
        if allows(.giveBack, index) { try await apply(.giveBack, to: index) }
        for event in [.prescribe, .release] + others where allows(event, index) {
            try await apply(event, to: index)
        }
        try await point.undo(restoring: restoring)

        player.isRecovering = true
        let last = model.records[index].prescriptions.last
        player.variables["rx"] = last?.id
        player.variables["rival"] = Self.pharmacies.first { $0 != last?.holder }
        try await player.play("held", about: index)
        player.variables = [:]
        let reads = try player.script.turns("probes").filter {
            $0.rows.allSatisfy { $0.text.hasPrefix("GET") && $0.check != .refused }
        }
        for (rows, caller) in reads.shuffled(using: &player.random).prefix(Self.probesWhileHeld) {
            try await player.play(rows, as: caller, about: pick(model.person(index)))
        }
        try await player.downloadExports()
        player.isRecovering = false

        // The second run must find nothing to do.
        let outcomes: [ReplayOutcome] = try await point.replay() + point.replay()
        for case .setAside(let reason) in outcomes {
            observer.report("replay", reason)
        }
        if try point.hasHolds() { observer.report("replay", "holds remain") }
        try await player.play("after each event", about: index)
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
        if player.observer.bases.name != "fhir" { try await player.play("copy", about: index) }
        if index == 0 { try await player.play("subscribe", about: index) }
        try await player.play("pointer", about: index)
        model.records[index].pointer = player.variables["id"] ?? ""
        for event in [Event.prescribe, .release, .dispense] {
            advancePrescription(event, index)
            try await player.play(event.rawValue, about: index)
        }
    }

    private func advancePrescription(_ event: Event, _ index: Int) {
        var all = model.records[index].prescriptions
        var last = event == .prescribe ? .init(id: newPrescriptionID()) : all.removeLast()
        let pharmacy = last.holder ?? pick(Self.pharmacies)
        last.holder = event == .release || event == .dispense ? pharmacy : nil
        last.isClaimed = event == .dispense
        model.records[index].prescriptions = all + [last]
        player.variables["rx"] = last.id
        player.variables["pharmacy"] = pharmacy
        player.variables["rival"] = Self.pharmacies.first { $0 != pharmacy }
    }

    /// One whose check character is a digit, so that it is the same in a URL and a Task's id.
    private func newPrescriptionID() -> String {
        while true {
            serial += 1
            if let id = PrescriptionID("000000-Y99999-\(100_000 + serial)") { return id.text }
        }
    }
}
