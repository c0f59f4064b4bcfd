import FHIRSearch

/// Applies messages. A message that throws leaves the prescription as it was.
extension Prescription {
    /// A message, as the server received it.
    package struct Received: Sendable {
        package var message: PrescriptionMessage
        package var request: Request
        package var time: Int64
        /// Of the prescription's patient.
        package var identity: PatientIdentity?

        package init(
            _ message: PrescriptionMessage, request: Request, time: Int64,
            identity: PatientIdentity? = nil
        ) {
            self.identity = identity
            (self.message, self.request, self.time) = (message, request, time)
        }

        func step(_ kind: Step.Kind, _ issue: Issue, subject: String? = nil) -> Step {
            Step(
                kind: kind, issue: issue.number, status: issue.status, items: issue.items,
                organisation: message.organisation, time: time, request: request, subject: subject)
        }
    }

    package init(_ order: PrescriptionMessage.Order, id: PrescriptionID, _ received: Received) {
        let isRepeating = order.course == Self.repeatDispensing
        let start: Int64 = max(0, order.start ?? received.time)
        let from = Int(max(start, received.time) / Self.day)
        let longest: Int64 =
            Int64(Self.months(isRepeating || order.end != nil ? 12 : 6, afterDay: from)) * Self.day
        // In repeat dispensing, `validityPeriod.end` is that of the first issue's supply.
        let end: Int64 = max(1, isRepeating ? longest : min(order.end ?? longest, longest))
        self.init(
            id: id, patient: order.patient, nominated: order.nominated, course: order.course,
            validity: min(start, end - 1)..<end, items: order.items, steps: [],
            isUrgent: order.isUrgent)
        let first = Issue(
            number: 1, status: .toBeDispensed, items: items.map { _ in .toBeDispensed })
        steps = [received.step(.order, first)]
    }

    /// - Returns: the outcome of a cancellation, which adds a step only if it is the item's first.
    @discardableResult
    package mutating func apply(_ received: Received) throws(ServiceError) -> LifeCycle
        .Cancellation?
    {
        let message = received.message
        if case .cancel(let item, let reason) = message.content {
            return try cancel(item, reason: reason, received)
        }
        if case .order = message.content {
            throw ServiceError(
                .duplicatePrescriptionID, "A prescription with the ID \(id.text) exists")
        }
        guard steps.count < Self.stepsMax else {
            throw ServiceError(
                .failureToProcess,
                "The prescription has had \(Self.stepsMax) steps, which is the limit. Cancel it and prescribe again"
            )
        }
        if case .release = message.content {
            steps.append(try release(received))
            return nil
        }
        if case .free(let isForced) = message.content {
            try free(isForced: isForced, received)
            return nil
        }
        let issue = try issueNamed(by: received)
        if let freed = freeing(of: issue.number, from: message.organisation) {
            if case .dispense(let report, let replaced) = message.content {
                try reportLate(report, replacing: replaced, after: freed, received)
                return nil
            }
            guard case .claim = message.content, !steps[freed].status.isWaiting else {
                throw Self.freedError
            }
        }
        try requireHolder(issue, received)
        switch message.content {
        case .order, .cancel, .release, .free: break
        case .giveBack:
            var next = try moved(issue, by: .giveBack, "returned")
            guard !isSuppliedElsewhere(issue.number) else { throw Self.suppliedElsewhereError }
            next.items = next.items.map { $0.isOpen ? .toBeDispensed : $0 }
            steps.append(received.step(.giveBack, next))
        case .withdraw(let notification):
            steps.append(received.step(.withdraw, try withdrawn(notification, from: issue)))
        case .dispense(let report, let replaced):
            try record(report, replacing: replaced, in: issue, received)
        case .claim(let claim):
            steps.append(received.step(.claim, try claimed(claim, issue), subject: message.id))
        }
        return nil
    }

    /// - Parameter isLate: the pharmacy held the issue until it was freed, so it cannot have known of a cancellation since.
    mutating func record(
        _ report: PrescriptionMessage.Dispense, replacing replaced: String?, in issue: Issue,
        isLate: Bool = false, _ received: Received
    ) throws(ServiceError) {
        let message = received.message
        var before = issue
        if let replaced { before = try withdrawn(replaced, from: issue) }
        let earlier = Array(notifications(of: issue.number).dropLast(replaced == nil ? 0 : 1))
        let next = try dispensed(
            report, from: before, after: earlier, amends: replaced != nil, isLate: isLate)
        // The published examples give successive notifications one identifier.
        if next == before, earlier.contains(where: { $0.subject == message.id }) {
            throw ServiceError(
                .invalidMessage,
                "The notification \(message.id ?? "") has been recorded. A further supply needs a new identifier"
            )
        }
        steps.append(
            received.step(replaced == nil ? .dispense : .amend, next, subject: message.id))
        steps[steps.count - 1].reason = Suspension(received.identity)?.rawValue
        if !next.status.isHeld { openIssue(after: issue.number, received) }
    }

    func moved(_ issue: Issue, by event: LifeCycle.Event, _ verb: String)
        throws(ServiceError) -> Issue
    {
        guard let status = LifeCycle.table[issue.status]?[event] else {
            let name = isRepeatDispensing ? "Issue \(issue.number)" : "The prescription"
            let code: ServiceError.Code =
                switch (event, issue.status) {
                case (.release, .cancelled): .prescriptionCancelled
                case (.release, .expired): .prescriptionExpired
                case (.release, .dispensed), (.release, .claimed): .prescriptionDispensed
                default: .invalidStateTransition
                }
            throw ServiceError(
                code,
                "\(name) cannot be \(verb), because its status is \(issue.status.rawValue) (\(issue.status.display))"
            )
        }
        return Issue(number: issue.number, status: status, items: issue.items)
    }

    private func requireHolder(_ issue: Issue, _ received: Received) throws(ServiceError) {
        guard let holder = holder(of: issue.number)?.organisation,
            holder != received.message.organisation
        else { return }
        // A pharmacy helps to locate a patient, so no text of the life cycle names one.
        var error = ServiceError(.withAnotherDispenser, "Another pharmacy has the prescription")
        error.pharmacy = OrganisationCode(holder)
        throw error
    }

    private func release(_ received: Received) throws(ServiceError) -> Step {
        if let suspension = Suspension(received.identity) { throw suspension.error }
        // After a withdrawal, two issues can be unfinished.
        let own = (1...issueCount).lazy.map { self.issue($0, at: received.time) }.first {
            $0.status.isHeld && holder(of: $0.number)?.organisation == received.message.organisation
        }
        // A nominated download brings the issue that is waiting, never one that the pharmacy has already.
        let issue =
            (received.message.prescription == nil ? nil : own) ?? currentIssue(at: received.time)
        if issue.status.isHeld {
            try requireHolder(issue, received)
            return received.step(.download, try moved(issue, by: .download, "released"))
        }
        var next = try moved(issue, by: .release, "released")
        next.items = next.items.map { $0.isOpen ? .withDispenser : $0 }
        return received.step(.release, next)
    }

    /// Clients leave out the number of the first issue. nil if the message could mean another.
    func issueNumber(in message: PrescriptionMessage) -> Int? {
        guard isRepeatDispensing else { return 1 }
        let hasLater = steps.contains {
            $0.kind == .release && $0.issue > 1 && $0.organisation == message.organisation
        }
        return message.issue ?? (hasLater ? nil : 1)
    }

    /// The issue that a pharmacy's message is about.
    private func issueNamed(by received: Received) throws(ServiceError) -> Issue {
        let message = received.message
        // A claim is left to the rule `patient-mismatch`: the published journey has another patient's number there.
        guard isOfPatient(received) || message.isClaim else {
            throw ServiceError(
                .failureToProcess, "The message's NHS number is not that of the prescription")
        }
        var number = 1
        if isRepeatDispensing {
            guard let named = issueNumber(in: message) else {
                throw ServiceError(
                    .missingValue,
                    "This pharmacy has released a later issue, so its message must name the issue in numberOfRepeatsIssued, from 0"
                )
            }
            guard named <= issueCount,
                message.repeats.allSatisfy({ count in items.contains { $0.issues == count + 1 } })
            else {
                throw ServiceError(
                    message.isTask ? .maxRepeatMismatch : .repeatCountMismatch,
                    "The prescription allows \(issueCount - 1) repeats, which the message's repeat information contradicts"
                )
            }
            number = named
        }
        return issue(number, at: received.time)
    }

    func index(ofItem item: String) throws(ServiceError) -> Int {
        guard let index = items.firstIndex(where: { $0.id == item }) else {
            throw ServiceError(.itemNotFound, "The prescription has no item \(quoted(item))")
        }
        return index
    }

    private func withdrawn(_ notification: String, from issue: Issue) throws(ServiceError) -> Issue
    {
        let standing = notifications(of: issue.number)
        var next = try moved(
            issue, by: standing.count > 1 ? .withdrawLater : .withdrawFirst, "amended or withdrawn")
        guard standing.last?.subject == notification,
            let before = standing.dropLast().last ?? holder(of: issue.number)
        else {
            throw ServiceError(
                .amendMismatch,
                "Only the latest dispense notification can be amended or withdrawn. It is \(standing.last?.subject ?? "unknown")"
            )
        }
        next.items = before.items
        return next
    }

    private func dispensed(
        _ report: PrescriptionMessage.Dispense, from issue: Issue, after earlier: [Step],
        amends: Bool, isLate: Bool
    )
        throws(ServiceError) -> Issue
    {
        var next = try moved(issue, by: report.event, "dispensed")
        for (item, status) in report.items {
            let index = try index(ofItem: item)
            let old = issue.items[index]
            // A release has withheld the item, but a supply that has happened is recorded.
            let isWithheld: Bool = old == .expired && issue.number <= items[index].issues
            if old.isOpen || isWithheld && status.isSupplied {
                guard isLate || !status.isSupplied || !forbidsSupply(of: index, in: issue.number)
                else {
                    throw ServiceError(
                        .invalidLineTransition,
                        "The item \(item) has been cancelled. If you have supplied it, contact the prescriber now"
                    )
                }
                next.items[index] = status
            } else if old != status, old == .dispensed || status == .dispensed || status.isOpen {
                throw ServiceError(
                    .invalidLineTransition,
                    "The item \(item) is \(old.rawValue) (\(old.display)), and cannot become \(status.rawValue)"
                )
            }
        }
        let hasSupplied =
            next.items.contains(.dispensed) || earlier.contains { $0.items.contains(.partial) }
        // The NHS's regression suite amends the item to "not dispensed", and leaves the status as it was.
        if amends, next.status == .dispensed, !hasSupplied {
            next.status = try moved(issue, by: .dispenseNone, "dispensed").status
        }
        let contradiction: String? =
            if next.status == .active {
                nil
            } else if next.items.contains(where: \.isOpen) {
                "an item is still to be supplied"
            } else if next.status == .notDispensed {
                hasSupplied ? "an item has been dispensed, at least in part" : nil
            } else {
                hasSupplied ? nil : "no item has been dispensed"
            }
        if let contradiction {
            throw ServiceError(
                .invalidLineTransition,
                "The status cannot become \(next.status.rawValue) (\(next.status.display)), because \(contradiction)"
            )
        }
        return next
    }

    /// An issue opens once, even if the notification that opened it is withdrawn and sent again.
    mutating func openIssue(after number: Int, _ received: Received) {
        guard number < issueCount, !steps.contains(where: { $0.issue > number }) else { return }
        var next = issue(number + 1, at: received.time)
        guard let status = LifeCycle.table[next.status]?[.open] else { return }
        next.status = status
        var step = received.step(.open, next)
        step.request = nil
        steps.append(step)
    }

    private func claimed(_ claim: PrescriptionMessage.Claim, _ issue: Issue) throws(ServiceError)
        -> Issue
    {
        let next =
            claim.replaces == nil
            ? try moved(issue, by: .claim, "claimed")
            : try moved(issue, by: .amendClaim, "claimed by an amendment")
        for item in claim.items { _ = try index(ofItem: item) }
        let earlier = steps.last { $0.kind == .claim && $0.issue == issue.number }?.subject
        guard claim.replaces == earlier else {
            throw ServiceError(
                .amendMismatch,
                "Only the latest claim can be amended. It is \(earlier ?? "unknown")")
        }
        guard claim.status != .dispensed || next.status == .claimed,
            claim.status != .notDispensed || next.status == .noClaim
        else {
            throw ServiceError(
                .invalidMessage, "The claim's status contradicts the last dispense notification")
        }
        return next
    }
}
