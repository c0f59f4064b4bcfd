import JSON
import NHSRecords

/// Chooses what prescribers and pharmacies do between the events of patients' lives, and applies it to the server and the
/// model. The lists of exceptions are compared after each.
final class LifeDealings {
    enum Event: String, CaseIterable {
        case prescribe, cancel, cancelEarly, orderLate, acknowledge
        case release, releaseInVain, download, giveBack, supplyPart, dispense, free, reportLate
        case nominate, removeNomination, close, reopen

        /// How often it is chosen, against the others.
        var weight: Int { self == .prescribe ? 3 : self == .release || self == .download ? 2 : 1 }
    }

    /// Fewer than one download takes.
    private static let waitingMax = 10

    let lists: LifeLists
    private let player: LifePlayer
    private var counts: [Event: Int] = [:]
    private var serial = 0
    private var model: LifeModel {
        get { player.observer.model }
        set { player.observer.model = newValue }
    }

    init(_ player: LifePlayer) { (self.player, lists) = (player, LifeLists(player.observer)) }

    /// Plays the rarest possible event.
    func playOne(except excluded: [Event] = []) async throws {
        let possible = Event.allCases.filter { !excluded.contains($0) && !subjects(of: $0).isEmpty }
        let shares = possible.map { counts[$0, default: 0] / $0.weight }
        let event = player.pick(zip(possible, shares).filter { $0.1 == shares.min() }).0
        counts[event, default: 0] += 1
        try await apply(event, to: player.pick(subjects(of: event)))
    }

    /// Records, pharmacies or prescriptions, by their indices.
    private func subjects(of event: Event) -> [Int] {
        let model = model
        func prescriptions(_ test: (LifeModel.Prescription) -> Bool) -> [Int] {
            model.prescriptions.indices.filter { test(model.prescriptions[$0]) }
        }
        func isServed(_ each: LifeModel.Prescription) -> Bool {
            model.suspension(each.record) == nil
        }
        let patients = model.living.filter { model.suspension($0) == nil }
        let pharmacies = LifeModel.pharmacies.indices
        switch event {
        case .prescribe:
            let waiting = prescriptions { $0.isWaiting && isServed($0) }
            return waiting.count < Self.waitingMax ? patients : []
        case .cancelEarly, .nominate: return patients
        case .removeNomination: return patients.filter { model.nomination($0) != nil }
        case .close, .reopen:
            return pharmacies.filter {
                model.closed.contains(LifeModel.pharmacies[$0]) == (event == .reopen)
            }
        case .download:
            return pharmacies.filter { !model.closed.contains(LifeModel.pharmacies[$0]) }
        case .orderLate: return prescriptions { !$0.isOrdered && isServed($0) }
        case .cancel: return prescriptions { $0.isWaiting || $0.holder != nil && !$0.isCancelled }
        case .acknowledge:
            let listed = Set(model.exceptions().map(\.id))
            return prescriptions { listed.contains($0.id) }
        case .release: return prescriptions { $0.isWaiting && isServed($0) }
        case .releaseInVain:
            return prescriptions { $0.holder == nil && !($0.isWaiting && isServed($0)) }
        case .giveBack:
            return prescriptions {
                $0.holder != nil && !$0.isPartlySupplied && !$0.doubles.contains($0.issue)
            }
        case .supplyPart: return prescriptions { $0.holder != nil && !$0.isPartlySupplied }
        case .dispense, .free: return prescriptions { $0.holder != nil }
        case .reportLate: return prescriptions { $0.freeings.contains { !$0.isReported } }
        }
    }

    func apply(_ event: Event, to subject: Int) async throws {
        player.begin("\(event.rawValue)(\(subject))")
        switch event {
        case .prescribe: try await order(add(for: subject))
        case .cancelEarly:
            let index = add(for: subject)
            (model.prescriptions[index].isOrdered, model.prescriptions[index].isCancelled) = (
                false, true
            )
            try await play("cancelEarly", index)
        case .orderLate:
            try await order(subject)
            try await play("orderLate", subject)
        case .nominate, .removeNomination:
            let others = LifeModel.pharmacies.filter { $0 != model.nomination(subject) }
            model.records[subject].nomination = event == .nominate ? player.pick(others) : nil
            player.variables["pharmacy"] = model.records[subject].nomination
            try await player.play(event.rawValue, about: subject)
        case .close, .reopen:
            model.closed.formSymmetricDifference([LifeModel.pharmacies[subject]])
            player.variables["pharmacy"] = LifeModel.pharmacies[subject]
            try await player.play(event.rawValue, about: 0)
        case .download: try await download(by: LifeModel.pharmacies[subject])
        case .acknowledge: try await acknowledge(subject)
        case .free: try await free(subject)
        case .reportLate: try await reportLate(subject)
        case .cancel, .release, .releaseInVain, .giveBack, .supplyPart, .dispense:
            try await send(event, about: subject)
        }
        player.variables = [:]
        try await lists.compare()
    }

    /// Every record starts with a claimed prescription, so that each probe applies to it.
    func playFirstPrescription(of record: Int) async throws {
        let index = add(for: record)
        try await play("first prescription", index, at: LifeModel.pharmacies[0])
        model.prescriptions[index].finishIssue(at: LifeModel.pharmacies[0])
    }

    /// One whose check character is a digit, so that it is the same in a URL and a Task's id.
    func newPrescriptionID() -> String {
        while true {
            serial += 1
            if let id = PrescriptionID("000000-Y99999-\(100_000 + serial)") { return id.text }
        }
    }

    private func add(for record: Int) -> Int {
        model.prescriptions.append(.init(id: newPrescriptionID(), record: record))
        return model.prescriptions.count - 1
    }

    private func order(_ index: Int) async throws {
        var new = model.prescriptions[index]
        let nomination = model.nomination(new.record)
        // Most go to the patient's own pharmacy.
        let choices: [String?] = LifeModel.pharmacies + [nil, nomination, nomination, nomination]
        new.pharmacy = player.pick(choices.filter { !model.closed.contains($0 ?? "") })
        new.followsNomination = new.pharmacy != nil && new.pharmacy == nomination
        (new.isOrdered, new.destinations) = (true, [new.pharmacy])
        (new.issues, new.isUrgent) = (player.pick([1, 3]), player.pick([true, false, false]))
        model.prescriptions[index] = new
        player.variables = [
            "courseCode": new.issues > 1 ? "continuous-repeat-dispensing" : "acute",
            "repeats": "\(new.issues - 1)", "priority": new.isUrgent ? "urgent" : "routine",
        ]
        try await play(new.pharmacy == nil ? "prescribe" : "prescribe to", index, at: new.pharmacy)
    }

    private func send(_ event: Event, about index: Int) async throws {
        var known = model.prescriptions[index]
        let pharmacy = known.holder ?? player.pick(LifeModel.pharmacies)
        let isHeld = event == .cancel && known.holder != nil
        try await play(isHeld ? "cancel while held" : event.rawValue, index, at: pharmacy)
        // That of a pharmacy from which it was freed would be a late one.
        if event == .dispense, !known.freeings.contains(where: { $0.issue == known.issue }) {
            try await play("dispense again", index, at: pharmacy)
        }
        if known.isCancelled, event == .supplyPart || event == .dispense {
            known.unwanted.insert(known.issue)
        }
        switch event {
        case .cancel: known.isCancelled = true
        case .release: known.release(to: pharmacy)
        case .giveBack: known.takeBack(because: "returned")
        case .supplyPart: known.isPartlySupplied = true
        case .dispense: known.finishIssue(at: pharmacy)
        default: break
        }
        model.prescriptions[index] = known
    }

    private func free(_ index: Int) async throws {
        var known = model.prescriptions[index]
        let holder = known.holder ?? ""
        let isClosed = model.closed.contains(holder)
        try await play(isClosed ? "free" : "free by force", index, at: holder)
        known.freeings.append(.init(pharmacy: holder, issue: known.issue))
        if isClosed, known.pharmacy == holder { known.followsNomination = true }
        if known.isPartlySupplied { known.shortfalls.insert(known.issue) }
        if known.isPartlySupplied || known.doubles.contains(known.issue) {
            known.finishIssue(at: holder)
        } else {
            known.takeBack(because: "freed")
        }
        model.prescriptions[index] = known
    }

    /// The supply is always recorded. Either it is the issue's only one, or the prescriber is told.
    private func reportLate(_ index: Int) async throws {
        var known = model.prescriptions[index]
        let place = player.pick(known.freeings.indices.filter { !known.freeings[$0].isReported })
        let freeing = known.freeings[place]
        try await play("reportLate", index, at: freeing.pharmacy, issue: freeing.issue)
        let isOvertaken = freeing.issue < known.issue || known.holder != nil
        if isOvertaken || known.isCancelled { known.doubles.insert(freeing.issue) }
        if isOvertaken {
            known.freeings[place].isReported = true
            if known.suppliers.dropFirst(freeing.issue - 1).first == freeing.pharmacy {
                known.shortfalls.remove(freeing.issue)
            }
        } else {
            if known.isCancelled { known.unwanted.insert(known.issue) }
            known.freeings.remove(at: place)
            known.finishIssue(at: freeing.pharmacy)
        }
        model.prescriptions[index] = known
    }

    private func download(by pharmacy: String) async throws {
        player.variables["pharmacy"] = pharmacy
        try await player.play("download", about: 0)
        let parameters = player.lastReply?.body.items("parameter") ?? []
        let orders = parameters.map { $0["resource"]?.items("entry") ?? [] }
        let delivered: [String] = (orders.first ?? []).compactMap {
            $0["resource"]?.items("entry")[1]["resource"]?["groupIdentifier"]?["value"]?.string
        }
        var due: [LifeModel.Prescription] = []
        for (index, each) in model.prescriptions.enumerated() where each.queue == pharmacy {
            if model.suspension(each.record) == nil {
                due.append(each)
                model.prescriptions[index].release(to: pharmacy)
            } else {
                model.prescriptions[index].wasPassedOver = true
            }
        }
        let urgency: [Bool] = delivered.compactMap { id in
            due.first { $0.id == id && !$0.wasPassedOver }?.isUrgent
        }
        if delivered.sorted() != due.map(\.id).sorted()
            || orders.dropFirst().first?.isEmpty == false
        {
            player.observer.report("queue", "\(pharmacy) got \(delivered), not \(due.map(\.id))")
        } else if urgency.drop(while: { $0 }).contains(true) {
            player.observer.report("queue", "a routine order precedes an urgent one: \(delivered)")
        }
    }

    private func acknowledge(_ index: Int) async throws {
        let own = model.exceptions().filter { $0.id == model.prescriptions[index].id }
        let kind = player.pick(own.map(\.kind).sorted())
        player.variables["kind"] = kind
        try await play("acknowledge", index)
        let chosen = own.filter { $0.kind == kind }
        lists.acknowledged.formUnion(chosen)
        let shown = try await lists.entries(of: LifeModel.prescriber, withAcknowledged: false)
        if !chosen.isDisjoint(with: shown.map(LifeModel.Exception.init)) {
            player.observer.report("list", "it still has \(chosen)")
        }
    }

    func play(_ section: String, _ index: Int, at pharmacy: String? = nil, issue: Int? = nil)
        async throws
    {
        let known = model.prescriptions[index]
        let pharmacy = pharmacy ?? known.holder ?? LifeModel.pharmacies[0]
        player.variables["rx"] = known.id
        player.variables["issued"] = "\((issue ?? min(known.issue, known.issues)) - 1)"
        player.variables["pharmacy"] = pharmacy
        player.variables["rival"] = LifeModel.pharmacies.first { $0 != pharmacy }
        try await player.play(section, about: known.record)
    }
}
