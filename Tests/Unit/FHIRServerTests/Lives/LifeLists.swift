import JSON

@testable import NHSRecords

/// Compares the lists of exceptions, and their events, with the model.
final class LifeLists {
    typealias Exception = LifeModel.Exception

    static let path = "/prescription-exceptions/exceptions"

    /// The test of the check itself switches the server's background work off.
    var runsKeepers = true
    /// The prescriber has acknowledged them, and they have not ended since.
    var acknowledged: Set<Exception> = []
    private let observer: LifeObserver
    private var count = 0
    private var model: LifeModel { observer.model }

    init(_ observer: LifeObserver) { self.observer = observer }

    /// The prescriber's list is read each time, and the pharmacies' and the administrator's in turn.
    func compare() async throws {
        try await settle()
        try await followNominations()
        acknowledged.formIntersection(model.exceptions())
        count += 1
        let others: [String?] = LifeModel.pharmacies + [nil]
        for organisation in [LifeModel.prescriber, others[count % others.count]] {
            let (entries, expected) = (
                try await entries(of: organisation), model.exceptions(for: organisation)
            )
            let served = Set(entries.map(Exception.init))
            if served != expected || served.count != entries.count {
                observer.report(
                    "list",
                    "that of \(organisation ?? "all") has \(entries.count) entries, lacks \(expected.subtracting(served)) and adds \(served.subtracting(expected))"
                )
            }
            for entry in entries {
                let (exception, isHidden) = (Exception(entry), entry["acknowledged"] == true)
                let isPharmacy = organisation.map(LifeModel.pharmacies.contains) == true
                if isHidden, isPharmacy || !acknowledged.contains(exception) {
                    observer.report("list", "\(organisation ?? "nobody") has not seen \(exception)")
                }
                guard let known = model.prescriptions.first(where: { $0.id == exception.id })
                else { continue }
                // Nobody is directed to an invalidated number.
                let survivor = model.records[model.survivor(known.record)]
                let number = (survivor.isInvalidated ? model.records[known.record] : survivor)
                    .number
                guard
                    entry["nhsNumber"]?.string != number || entry["urgent"] != .bool(known.isUrgent)
                else { continue }
                observer.report("list", "the number or urgency of \(exception) is wrong")
            }
        }
    }

    /// Between a recovery and its replay, the lists follow the older records, and have what the holds keep waiting.
    ///
    /// - Parameter held: a prescription whose release the recovery has undone.
    func compare(whileHeld held: String, with earlier: LifeModel) async throws {
        try await settle()
        let served = try await entries(of: LifeModel.prescriber).map(Exception.init)
        for missing in earlier.exceptions() where !served.contains(where: { $0.id == missing.id }) {
            observer.report("list", "\(missing) is gone after the recovery")
        }
        if earlier.prescriptions.contains(where: { $0.id == held }),
            !served.contains(where: { $0.id == held && $0.cause == "recovery-hold" })
        {
            observer.report("list", "nobody is told that \(held) is held: \(served)")
        }
    }

    /// Call it after the notifications have been delivered.
    func compareEvents() {
        for exception in model.exceptions().subtracting(observer.announced) {
            observer.report("event", "the prescriber got none for \(exception)")
        }
    }

    func entries(of organisation: String?, withAcknowledged: Bool = true) async throws
        -> [JSONValue]
    {
        let first =
            "GET \(Self.path)?_count=12&acknowledged=\(withAcknowledged)"
            + (organisation.map { "&organisation=\($0)" } ?? "")
        var (entries, line) = ([JSONValue](), Optional(first))
        while let next = line {
            let reply = try await observer.send(
                RuleRequest([next], [:]), as: LifeCaller(kind: organisation == nil ? .admin : .user)
            )
            let body = reply.body
            if body["complete"] != true, runsKeepers {
                observer.report("list", "\(next): \(reply.status) \(reply.text.suffix(300))")
            }
            entries += body.items("exceptions")
            line = body["next"]?.string.map { "\(first)&page=\($0)" }
        }
        return entries
    }

    private func settle() async throws {
        if runsKeepers { try await observer.settleExceptions() }
    }

    /// The server moves a prescription at a time of its choice. After a merge into a record without a nomination, it
    /// stays wherever it was, so the model accepts any of its earlier pharmacies.
    private func followNominations() async throws {
        for (index, each) in model.prescriptions.enumerated()
        where each.followsNomination && each.issue <= each.issues {
            var pharmacy = model.nomination(each.record)
            if pharmacy == nil, model.survivor(each.record) != each.record {
                let line = "GET /\(observer.bases.name)/Task/eps-\(each.id)"
                let task = try await observer.send(
                    RuleRequest([line], [:]), as: LifeCaller(kind: .admin))
                pharmacy = Prescription(task: task.body)?.nominated
                if !task.isSuccess || !each.destinations.contains(pharmacy) {
                    observer.report("queue", "\(each.id) has moved to \(pharmacy ?? "nowhere")")
                }
            }
            observer.model.prescriptions[index].pharmacy = pharmacy
            observer.model.prescriptions[index].destinations.insert(pharmacy)
        }
    }
}

extension LifeModel.Exception {
    /// From an entry of a list, or the data of an event.
    init(_ entry: JSONValue) {
        var issue = 0
        if case .number(let digits)? = entry["issue"] { issue = Int(digits) ?? 0 }
        self.init(
            id: entry["prescriptionId"]?.string ?? "", issue: issue,
            kind: entry["kind"]?.string ?? "", cause: entry["cause"]?.string ?? "")
    }
}
