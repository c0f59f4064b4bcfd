import FHIRCore
import JSON

/// The rules beyond the life cycle (docs/reference/eps.md). They read the stored order, so they also cover the
/// prescriptions of earlier releases. Each judges the last step at that step's time, so a retry gets the same warnings.
extension Prescription {
    /// After the order's date, for Schedules 1 to 4.
    private static let controlledDays = 28

    private var lastStep: Step { steps[steps.count - 1] }

    /// Of an order or a release.
    package func warnings(order: JSONValue, law: SupplyLaw) -> [EPSWarning] {
        let step = lastStep
        // An item that `enforce` has withheld still needs its reason.
        let concerned = items.indices.filter {
            step.items[$0].isOpen || step.items[$0] == .expired && step.issue <= items[$0].issues
        }
        var found = lapses(of: concerned, on: law.zone.day(at: step.time), order, law)
        let requests: [JSONValue] = law.hasDictionary ? requests(in: order) : []
        for (item, request) in requests.enumerated() where concerned.contains(item) {
            guard let doubt = law.doubt(about: request, in: order) else { continue }
            found.append(
                EPSWarning(
                    nil,
                    "The item \(items[item].id) was not checked as a controlled drug, because \(doubt)"
                ))
        }
        return isFreed ? found + doubts(about: step.issue, isSupplying: true) : found
    }

    /// Of any message.
    ///
    /// - Parameters:
    ///   - order: needed for a release or a notification.
    ///   - earlier: the messages of `partialSupplies`.
    package func warnings(
        of message: PrescriptionMessage, order: JSONValue?, earlier: [JSONValue], law: SupplyLaw
    ) -> [EPSWarning] {
        if case .release = message.content { return warnings(order: order ?? .null, law: law) }
        // No rule may refuse it, or the supply would stay unknown.
        let own = lastStep.kind == .late ? [] : ownWarnings(of: message, order, earlier, law)
        return isFreed ? own + doubts(about: lastStep.issue, isSupplying: false) : own
    }

    private func ownWarnings(
        of message: PrescriptionMessage, _ order: JSONValue?, _ earlier: [JSONValue],
        _ law: SupplyLaw
    ) -> [EPSWarning] {
        switch message.content {
        case .order: return warnings(order: message.body, law: law)
        case .free: return warningsOfFreeing
        case .dispense(let report, _):
            if report.event == .dispenseAll, lastStep.status == .notDispensed {
                return [
                    EPSWarning(nil, "No item has been dispensed, so the status is 0007, not 0006")
                ]
            }
            return warnings(ofSupply: message.body, earlier, order ?? .null, law)
        case .cancel: return warnings(ofCancellationBy: message.organisation)
        case .release, .giveBack: return []
        case .withdraw:
            return items.indices.filter { lastStep.items[$0].isOpen && cancellation(of: $0) != nil }
                .map {
                    EPSWarning(nil, "The prescriber has asked to cancel the item \(items[$0].id)")
                }
        case .claim(let claim):
            guard claim.replaces != nil, let created = law.zone.day(of: message.body["created"])
            else { return [] }
            let fifth: Int = created - Calendar.date(daysSinceEpoch: created).day + 5
            let last = Self.months(1, afterDay: fifth)
            let text = "The period for amending this claim ended on \(Self.text(ofDay: last))"
            return law.zone.day(at: lastStep.time) > last ? [EPSWarning(.claimPeriod, text)] : []
        }
    }

    /// The standing notifications before the last step, if that is one too, whose quantities add to its own.
    package var partialSupplies: [Step] {
        guard lastStep.kind == .dispense || lastStep.kind == .amend else { return [] }
        return notifications(of: lastStep.issue).dropLast().filter { $0.items.contains(.partial) }
    }

    /// Applies `eps-refuse` to a release. Each item has its own validity, so the others are still released. A pharmacy
    /// can always download again what it holds.
    package mutating func enforce(_ refused: Set<String>, order: JSONValue, law: SupplyLaw)
        throws(ServiceError)
    {
        guard lastStep.kind == .release, !refused.isEmpty else { return }
        var next = self
        for warning in warnings(order: order, law: law) {
            guard let refusal = warning.refusal(under: refused) else { continue }
            next.withhold(warning.item.map { [$0] } ?? Array(items.indices))
            guard next.lastStep.items.contains(where: \.isOpen) else { throw refusal }
        }
        if next != self {
            next.steps[steps.count - 1].reason = PrescriptionException.Cause.withheld.rawValue
        }
        self = next
    }

    /// Whether `enforce` would withhold an item from a release at this time.
    package func breaksLimit(
        among refused: Set<String>, order: JSONValue, at now: Int64, law: SupplyLaw
    ) -> Bool {
        let issue: Issue = currentIssue(at: now)
        var next = self
        next.steps.append(
            Step(
                kind: .release, issue: issue.number, status: issue.status, items: issue.items,
                organisation: "", time: now))
        return next.lapses(
            of: items.indices.filter { issue.items[$0].isOpen }, on: law.zone.day(at: now), order,
            law
        ).contains { $0.refusal(under: refused) != nil }
    }

    /// Records that a notification has broken a rule. One that reports no supply has done no harm.
    package mutating func noteBreach(_ cause: PrescriptionException.Cause, inStep index: Int) {
        guard [.dispense, .amend].contains(steps[index].kind), steps[index].reason == nil,
            steps[index].items.contains(where: \.isSupplied)
        else { return }
        steps[index].reason = cause.rawValue
    }

    /// Marks items as expired in the release that is the last step.
    mutating func withhold(_ lapsed: [Int]) {
        guard lastStep.kind == .release else { return }
        for item in items.indices where lapsed.contains(item) && lastStep.items[item].isOpen {
            steps[steps.count - 1].items[item] = .expired
        }
    }

    /// The legal limits that a supply of some items on one day would break.
    private func lapses(of concerned: [Int], on day: Int, _ order: JSONValue, _ law: SupplyLaw)
        -> [EPSWarning]
    {
        let (requests, issue) = (requests(in: order), lastStep.issue)
        let dated: Int = date(of: order, requests: requests, law.zone)
        var origin: String { "The prescription is dated \(Self.text(ofDay: dated))" }
        var found: [EPSWarning] = []
        var last: Int = Self.months(issue > 1 ? 12 : 6, afterDay: dated) - 1
        // The response to an order has its own warning of a stated end.
        if lastStep.kind != .order { last = min(last, law.zone.day(at: validity.upperBound - 1)) }
        if day > last {
            found.append(
                EPSWarning(
                    .expired, "\(origin), and was valid only until \(Self.text(ofDay: last))"))
        }
        for item in concerned {
            guard let schedule = law.schedule(of: requests[item], in: order), schedule < 5 else {
                continue
            }
            let drug = "item \(items[item].id) is a controlled drug"
            if schedule < 4, items[item].issues > 1, lastStep.kind == .order || issue > 1 {
                let text = "The \(drug) of a schedule that does not allow repeat dispensing"
                found.append(EPSWarning(.controlledDrugRepeat, text, item: item))
            }
            let limit: Int = dated + Self.controlledDays
            if day > limit, schedule < 4 || lastSupply(of: item, before: issue) == nil {
                let text =
                    "\(origin). Its \(drug), which was valid for \(Self.controlledDays) days, until \(Self.text(ofDay: limit))"
                found.append(EPSWarning(.controlledDrugExpired, text, item: item))
            }
        }
        return found
    }

    private func warnings(
        ofSupply notification: JSONValue, _ earlier: [JSONValue], _ order: JSONValue,
        _ law: SupplyLaw
    ) -> [EPSWarning] {
        let before = notifications(of: lastStep.issue).dropLast().last
        let today = law.zone.day(at: lastStep.time)
        var found: [EPSWarning] = []
        for (item, request) in requests(in: order).enumerated() {
            var supplies = supplies(of: item, in: notification)
            let days: [Int] = supplies.map { law.zone.day(of: $0["whenHandedOver"]) ?? today }
            guard let handedOver = days.max() else { continue }
            // A notification restates the items that an earlier one has finished.
            if before?.items[item].isOpen != false {
                found += lapses(of: item, handedOver: handedOver, order, law)
                    .filter { [found] in !found.contains($0) }
                supplies += earlier.flatMap { self.supplies(of: item, in: $0) }
            }
            found += excess(
                of: item, supplies.map { $0["quantity"] },
                over: request["dispenseRequest"]?["quantity"])
        }
        return found
    }

    /// A late report of a timely supply is lawful, and looks like a back-dated one. It gets a warning that never refuses.
    private func lapses(of item: Int, handedOver: Int, _ order: JSONValue, _ law: SupplyLaw)
        -> [EPSWarning]
    {
        let today = law.zone.day(at: lastStep.time)
        let now = lapses(of: [item], on: today, order, law)
        guard handedOver < today, handedOver >= date(of: order, law.zone) else { return now }
        let then = lapses(of: [item], on: handedOver, order, law)
        guard then.isEmpty, let lapse = now.last else { return then }
        let text =
            "\(lapse.text). The notification is later, so the supply was in time only if whenHandedOver, \(Self.text(ofDay: handedOver)), is right"
        return [EPSWarning(nil, text)]
    }

    /// The MedicationDispenses that hand over some of an item.
    private func supplies(of item: Int, in notification: JSONValue) -> [JSONValue] {
        let reader = MessageReader(body: notification)
        return reader.resources("MedicationDispense").filter { dispense in
            dispense["type"]?.firstCode.flatMap(ItemStatus.init)?.isSupplied == true
                && reader.request(of: dispense).flatMap(index(of:)) == item
                && EPSTerms.decimal(dispense["quantity"]?["value"]) != 0
        }
    }

    private func excess(of item: Int, _ supplied: [JSONValue?], over ordered: JSONValue?)
        -> [EPSWarning]
    {
        func units(_ quantity: JSONValue?) -> Set<String> {
            Set(["code", "unit"].compactMap { quantity?[$0]?.string?.lowercased() })
        }
        func text(_ value: Double) -> String { Int(exactly: value).map(String.init) ?? "\(value)" }
        guard let limit = EPSTerms.decimal(ordered?["value"]) else { return [] }
        // The published examples have two codes for a tablet, so the same name is enough.
        let amounts: [Double] = supplied.filter {
            units($0).isEmpty || units(ordered).isEmpty
                || !units($0).isDisjoint(with: units(ordered))
        }.compactMap { EPSTerms.decimal($0?["value"]) }.filter { $0 > 0 }
        let (total, name) = (amounts.reduce(0, +), "the item \(items[item].id)")
        // The margin covers the rounding of decimal fractions.
        if total > limit * (1 + 1e-9) {
            let cause =
                "The quantity supplied of \(name) is \(text(total)), but \(text(limit)) was ordered"
            return [EPSWarning(.overSupply, cause)]
        }
        let cause =
            "A quantity of \(name) is missing, negative or in another unit, and was not compared with the order"
        return amounts.count == supplied.count ? [] : [EPSWarning(nil, cause)]
    }

    private func warnings(ofCancellationBy sender: String) -> [EPSWarning] {
        guard sender != steps[0].organisation else { return [] }
        let text =
            "The cancellation is from \(sender), but another organisation ordered the prescription. Contact that prescriber"
        return [EPSWarning(.foreignCancellation, text)]
    }

    private static func text(ofDay number: Int) -> Substring {
        (EPSTerms.instant(Int64(number) * day).string ?? "").prefix(10)
    }
}
