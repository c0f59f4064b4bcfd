import FHIRSearch

/// An open issue is in an open pharmacy's queue, is held by an open pharmacy, or has an exception.
///
/// Times and durations are in milliseconds.
extension Prescription {
    /// How long an exception stays that no message can end, such as an expiry.
    package static let exceptionLife: Int64 = 28 * day

    /// No two of the results have the same kind and issue.
    ///
    /// - Parameters:
    ///   - patient: nil if PDS does not hold the number.
    ///   - isClosed: takes a pharmacy's ODS code.
    ///   - fault: why its stored records or its order keep it from being dispensed.
    ///   - withRules: whether to include the exceptions of cluster level 6.
    package func exceptions(
        at now: Int64, patient: PatientIdentity?, isClosed: (String) -> Bool,
        uncollectedAfter: Int64, fault: PrescriptionException.Cause? = nil, withRules: Bool = true
    ) -> [PrescriptionException] {
        let obstacle: PrescriptionException.Cause? =
            switch Suspension(patient) {
            case .deceased?: .deceased
            case .invalidated?: .invalidated
            case .held?: .recoveryHold
            case nil: fault
            }
        let issues: [Issue] = (1...issueCount).map { issue($0, at: now) }
        var found: [PrescriptionException] = []
        for issue in issues where issue.status.isHeld {
            found += exceptions(
                ofHeld: issue, obstacle, isClosed, overdueSince: now - uncollectedAfter)
        }
        // An issue behind a held one waits for that.
        if let first = issues.first(where: { $0.status.isWaiting || $0.status.isHeld }),
            first.status.isWaiting
        {
            found += (renominated(for: patient, at: now) ?? self).exceptions(
                ofWaiting: first, obstacle, isClosed, overdueSince: now - uncollectedAfter)
        }
        let isDead: Bool = obstacle == .deceased
        let past: [PrescriptionException] =
            (withRules && !isDead ? ruleExceptions : [])
            + lastingExceptions(at: now, isDead: isDead)
        for lasting in past.reversed()
        where now < (lasting.since ?? 0) + Self.exceptionLife
            && !found.contains(where: { $0.kind == lasting.kind && $0.issue == lasting.issue })
        {
            found.append(lasting)
        }
        return found
    }

    /// The times after `now` at which `exceptions` may change without a message, in order.
    package func deadlines(after now: Int64, uncollectedAfter: Int64) -> [Int64] {
        let open: [Int] = (1...issueCount).filter {
            let status: Status = issue($0, at: now).status
            return status.isHeld || status.isWaiting && status != .futureIssue
        }
        let ends: [Int64] =
            [expiry] + (shortfalls + lateSupplies + cancelledSupplies).map(\.time)
            + ruleExceptions.compactMap(\.since)
        let starts: [Int64] = open.map(waitStart) + open.compactMap(blockingStart)
        let all: [Int64] =
            starts.map { $0 + uncollectedAfter } + [validity.upperBound]
            + ends.map { $0 + Self.exceptionLife }
        return all.filter { $0 > now }.sorted()
    }

    /// An order may have expired before it arrived, or while a pharmacy held it.
    private var expiry: Int64 {
        let arrival: Step? = steps.last { [.order, .giveBack, .free].contains($0.kind) }
        return max(validity.upperBound, arrival?.time ?? 0)
    }

    /// It is urgent, and the patient has had nothing of it.
    var isPressing: Bool { isUrgent && !steps.contains { $0.items.contains(where: \.isSupplied) } }

    /// The standing notifications that supply more of an item than before its cancellation, the oldest of each issue first.
    private var cancelledSupplies: [Step] {
        items.indices.flatMap { item -> [Step] in
            guard let cancel = cancellation(of: item) else { return [] }
            var then = self
            then.steps = Array(steps.prefix { $0 != cancel })
            return Set(steps[then.steps.count...].map(\.issue)).flatMap { number -> [Step] in
                let earlier: [Step] = then.notifications(of: number)
                let known: ItemStatus? = earlier.last?.items[item]
                return notifications(of: number).filter {
                    $0.items[item].isSupplied && $0.items[item] != known && known != .dispensed
                        && !earlier.contains($0)
                }
            }
        }.sorted { ($0.issue, $0.time) < ($1.issue, $1.time) }
    }

    /// When an issue became due or last changed hands, whichever is later. Asking for it again changes nothing.
    private func waitStart(of number: Int) -> Int64 {
        let moved: Step? = steps.last {
            $0.issue == number
                && [.order, .open, .release, .giveBack, .free, .withdraw].contains($0.kind)
        }
        let due: Int64 =
            schedule.map { $0.start + Int64((number - 1) * $0.intervalDays) * Self.day } ?? 0
        return max(moved?.time ?? 0, validity.lowerBound, number > 1 ? due : 0)
    }

    /// From when an unfinished issue keeps the next one waiting; nil if there is none.
    private func blockingStart(of number: Int) -> Int64? {
        guard schedule != nil, number < issueCount,
            issue(number + 1, at: validity.lowerBound).status.isWaiting
        else { return nil }
        return max(waitStart(of: number), waitStart(of: number + 1))
    }

    func hasSupply(in number: Int) -> Bool {
        notifications(of: number).contains { $0.items.contains(where: \.isSupplied) }
    }

    private func exceptions(
        ofHeld issue: Issue, _ obstacle: PrescriptionException.Cause?,
        _ isClosed: (String) -> Bool, overdueSince: Int64
    ) -> [PrescriptionException] {
        guard let holder = holder(of: issue.number) else { return [] }
        var found: [PrescriptionException] = []
        func add(
            _ kind: PrescriptionException.Kind, _ cause: PrescriptionException.Cause,
            since: Int64? = nil
        ) {
            found.append(
                PrescriptionException(
                    kind, cause, issue: issue.number, since: since, pharmacy: holder.sender,
                    isWithPharmacy: true))
        }
        let cancelled: [Int64] = items.indices.filter { issue.items[$0].isOpen }
            .compactMap { cancellation(of: $0)?.time }
        if let last = cancelled.max() { add(.cancelledWhileHeld, .cancelled, since: last) }
        if let obstacle { add(.suspendedWhileHeld, obstacle) }
        if isClosed(holder.organisation) { add(.heldByClosedPharmacy, .pharmacyClosed) }
        if !hasSupply(in: issue.number) {
            let start: Int64 = waitStart(of: issue.number)
            if start <= overdueSince { add(.uncollected, .notDispensed, since: start) }
        } else if let start = blockingStart(of: issue.number), start <= overdueSince {
            add(.uncollected, .blocked, since: start)
        }
        return found
    }

    private func exceptions(
        ofWaiting issue: Issue, _ obstacle: PrescriptionException.Cause?,
        _ isClosed: (String) -> Bool, overdueSince: Int64
    ) -> [PrescriptionException] {
        func exception(
            _ kind: PrescriptionException.Kind, _ cause: PrescriptionException.Cause,
            since: Int64? = nil
        ) -> PrescriptionException {
            PrescriptionException(
                kind, cause, issue: issue.number, since: since, pharmacy: nominatedCode)
        }
        if let obstacle { return [exception(.stranded, obstacle)] }
        if issue.status == .futureIssue { return [exception(.stranded, .blocked)] }
        let awaiting: String? = awaitedBy
        if let awaiting, isClosed(awaiting) { return [exception(.stranded, .pharmacyClosed)] }
        let start: Int64 = waitStart(of: issue.number)
        let overdue: [PrescriptionException] =
            start <= overdueSince ? [exception(.uncollected, .notDownloaded, since: start)] : []
        guard awaiting == nil else { return overdue }
        let lost: Step? = steps.last {
            $0.issue == issue.number && ($0.kind == .giveBack || $0.kind == .free)
        }
        if let lost {
            return [exception(.stranded, lost.kind == .free ? .freed : .returned, since: lost.time)]
        }
        if followsNomination { return [exception(.stranded, .nominationRemoved)] }
        return [exception(.notNominated, .noNomination, since: steps[0].time)] + overdue
    }

    /// The steps that have broken or overridden a rule, oldest first. They too last for `exceptionLife`.
    private var ruleExceptions: [PrescriptionException] {
        steps.compactMap { step -> PrescriptionException? in
            let found: (kind: PrescriptionException.Kind, cause: PrescriptionException.Cause)
            switch (step.kind, step.cause) {
            case (.cancel, _)
            where step.outcome == .done && step.organisation != steps[0].organisation:
                found = (.stranded, .cancelledElsewhere)
            case (_, nil), (_, .deceased?), (_, .invalidated?): return nil
            case (.order, let cause?): found = (.patientConfirmed, cause)
            case (.release, let cause?): found = (.stranded, cause)
            case (_, let cause?):
                guard notifications(of: step.issue).contains(step) else { return nil }
                found = (.irregularSupply, cause)
            }
            return PrescriptionException(
                found.kind, found.cause, issue: step.issue, since: step.time,
                pharmacy: step.kind == .order || step.kind == .cancel ? nil : step.sender)
        }
    }

    /// Those that only `exceptionLife` ends, the oldest of each kind first.
    private func lastingExceptions(at now: Int64, isDead: Bool) -> [PrescriptionException] {
        var found: [PrescriptionException] = lateSupplies.map {
            let holder: OrganisationCode? = holder(of: $0.issue)?.sender
            return PrescriptionException(
                .possibleDoubleSupply, .lateNotification, issue: $0.issue, since: $0.time,
                pharmacy: holder, isWithPharmacy: holder != nil)
        }
        guard !isDead else { return found }
        found += cancelledSupplies.map {
            PrescriptionException(
                .cancelledWhileHeld, .suppliedAnyway, issue: $0.issue, since: $0.time,
                pharmacy: $0.sender)
        }
        found += shortfalls.map {
            PrescriptionException(
                .stranded, .partlySupplied, issue: $0.issue, since: $0.time, pharmacy: $0.sender)
        }
        let current: Issue = currentIssue(at: now)
        if current.status == .expired,
            !(1...current.number).contains(where: hasSupply)
        {
            found.append(
                PrescriptionException(
                    .uncollected, .expired, issue: current.number, since: expiry,
                    pharmacy: nominatedCode))
        }
        return found
    }
}
