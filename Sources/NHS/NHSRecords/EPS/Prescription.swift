/// A prescription: what its order has fixed, and the steps since. One value holds all its issues, so that one
/// compare-and-swap decides every race, and a revert cannot leave the issues at odds.
///
/// Times are in milliseconds since 1970.
package struct Prescription: Equatable, Sendable {
    package typealias Status = LifeCycle.Status
    package typealias ItemStatus = LifeCycle.ItemStatus

    package static let itemsMax = 16
    package static let issuesMax = 99
    /// Beyond this, only cancellations are accepted.
    package static let stepsMax = 1_000

    package struct Item: Equatable, Sendable {
        /// In lower case.
        package var id: String
        /// It is part of so many of the first issues.
        package var issues: Int
    }

    /// A request that was accepted. Its retry finds it here.
    package struct Request: Equatable, Sendable {
        /// Identifies the caller and `X-Request-ID`.
        package var key: String
        /// Of the body.
        package var digest: String
        /// The id of the Bundle that keeps the message.
        package var bundle: String

        package init(key: String, digest: String, bundle: String) {
            (self.key, self.digest, self.bundle) = (key, digest, bundle)
        }
    }

    /// Each step has its result, so that a later change of the rules cannot alter a stored prescription.
    package struct Step: Equatable, Sendable {
        package enum Kind: String, Sendable {
            case order, open, cancel, release, download, dispense, amend, withdraw, claim
            case giveBack = "return"
            /// `late` is a supply that cannot be applied after `free`, and `unmatched` an
            /// early cancellation that does not fit the order.
            case free, late, unmatched
        }

        package var kind: Kind
        /// From 1.
        package var issue: Int
        package var status: Status
        package var items: [ItemStatus]
        /// The ODS code of the message's sender; for `free`, of the pharmacy that loses the issue.
        var organisation: String
        package var time: Int64
        /// nil for `open`.
        package var request: Request?
        /// In lower case: the item that it cancels, or the identifier of a dispense notification or claim.
        package var subject: String?
        /// The code of a cancellation's reason, or of the `Suspension` during which a notification arrived, or else
        /// a `cause`.
        package var reason: String?
        package var outcome: LifeCycle.Cancellation?
        /// It is a cancellation that arrived before the order, and has the order's time.
        package var isEarly = false

        /// Of the exception that an order, a release or a notification has started.
        var cause: PrescriptionException.Cause? {
            guard [.order, .release, .dispense, .amend].contains(kind) else { return nil }
            return reason.flatMap(PrescriptionException.Cause.init)
        }
    }

    /// One issue at one time.
    package struct Issue: Equatable, Sendable {
        package var number: Int
        package var status: Status
        package var items: [ItemStatus]
    }

    package var id: PrescriptionID
    package var patient: String
    var nominated: String?
    /// The code of `courseOfTherapyType`.
    package var course: String
    /// When it can be released.
    package var validity: Range<Int64>
    package var items: [Item]
    /// The first is the order.
    package var steps: [Step]
    /// It was ordered to the patient's nominated pharmacy in PDS, so `nominated` changes with that.
    package var followsNomination = false
    /// nil for a single issue, and for an order that was stored without one until `scheduled` has read it.
    package var schedule: Schedule?
    /// An item has the priority `urgent`, `asap` or `stat`.
    package var isUrgent = false

    package var issueCount: Int { items.lazy.map { $0.issues }.max() ?? 1 }

    static let repeatDispensing = "continuous-repeat-dispensing"
    package var isRepeatDispensing: Bool { course == Self.repeatDispensing }

    /// The issue as its last step left it, with the cancellations and the dates that have taken effect since.
    package func issue(_ number: Int, at now: Int64) -> Issue {
        var issue =
            steps.indices.last { steps[$0].issue == number }.map {
                Issue(number: number, status: steps[$0].status, items: steps[$0].items)
            }
            ?? Issue(
                number: number, status: .futureIssue,
                items: items.map { number <= $0.issues ? .toBeDispensed : .expired })
        guard issue.status.isWaiting else { return issue }
        for index in items.indices where issue.items[index].isOpen && cancellation(of: index) != nil
        {
            issue.items[index] = .cancelled
        }
        let event: LifeCycle.Event? =
            !issue.items.contains(where: \.isOpen)
            ? .cancel : now >= validity.upperBound ? .expire : nil
        if let next = event.flatMap({ LifeCycle.table[issue.status]?[$0] }) {
            issue.status = next
            issue.items = issue.items.map { $0.isOpen ? .expired : $0 }
        } else if issue.status == .toBeDispensed, now < validity.lowerBound {
            issue.status = .postDated
        }
        return issue
    }

    /// The issue that a release concerns: the first that is unfinished, or else the last that opened.
    package func currentIssue(at now: Int64) -> Issue {
        let opened: Int = steps.indices.lazy.map { steps[$0].issue }.max() ?? 1
        return (1..<opened).lazy.map { issue($0, at: now) }
            .first { $0.status.isWaiting || $0.status.isHeld } ?? issue(opened, at: now)
    }

    /// The step that asked to cancel an item. It counts even if it was refused, since a withdrawal can reopen the item.
    package func cancellation(of item: Int) -> Step? {
        steps.indices.first { steps[$0].kind == .cancel && steps[$0].subject == items[item].id }
            .map { steps[$0] }
    }

    /// The release by the pharmacy that has the issue, or has completed it.
    package func holder(of issue: Int) -> Step? {
        // A pharmacy that reports a supply of a freed issue has it again.
        var report: Int?
        for index in steps.indices.reversed() where steps[index].issue == issue {
            switch steps[index].kind {
            case .release:
                if let report, steps[report].organisation != steps[index].organisation { continue }
                return steps[index]
            case .giveBack where report == nil: return nil
            case .free where report == nil && steps[index].status.isWaiting: return nil
            case .dispense, .amend: report = report ?? index
            default: break
            }
        }
        return nil
    }

    /// The dispense notifications of an issue that have not been withdrawn or amended, oldest first.
    package func notifications(of issue: Int) -> [Step] {
        var standing: [Step] = []
        for step in steps where step.issue == issue {
            // The pharmacy from which it was freed may have reported items as owing.
            if step.kind == .release { standing = [] }
            if step.kind == .amend || step.kind == .withdraw { _ = standing.popLast() }
            if step.kind == .amend || step.kind == .dispense { standing.append(step) }
        }
        return standing
    }

    /// The pharmacy whose nominated download gets it, during its validity. One that has returned an issue, or lost it
    /// by `free`, does not get that issue again.
    var awaitedBy: String? {
        guard nominated != nil else { return nil }
        let issue = currentIssue(at: validity.lowerBound)
        let isReturned = steps.contains {
            ($0.kind == .giveBack || $0.kind == .free) && $0.issue == issue.number
                && $0.organisation == nominated
        }
        return issue.status == .toBeDispensed && !isReturned ? nominated : nil
    }

    /// The prescription as a request left it, so that the request's step is the last; nil if it was not accepted.
    package func after(request key: String, digest: String) throws(ServiceError) -> Prescription? {
        guard
            let index = steps.firstIndex(where: { $0.request?.key == key && $0.kind != .unmatched })
        else { return nil }
        guard steps[index].request?.digest == digest else { throw .reusedRequestID }
        guard index < steps.count - 1 else { return self }
        var earlier = self
        earlier.steps.removeSubrange((index + 1)...)
        return earlier
    }
}
