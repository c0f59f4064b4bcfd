/// Where each prescription is, and who must be told. It shares no code with the life cycle or the rule of exceptions.
extension LifeModel {
    static let prescriber = "Y99999"
    static let pharmacies = ["FA001", "FA002"]

    /// It has one item, and all its issues are due at once.
    struct Prescription {
        let id: String
        let record: Int
        var issues = 1
        var isUrgent = false
        /// False while only its cancellation has arrived.
        var isOrdered = true
        var isCancelled = false
        /// The pharmacy that it is meant for.
        var pharmacy: String?
        var followsNomination = false
        /// Each value of `pharmacy` so far.
        var destinations: Set<String?> = []
        /// A download has met it while its patient was suspended, which may cost its place in the queue.
        var wasPassedOver = false
        /// The pharmacies that have finished the first issues.
        var suppliers: [String] = []
        var holder: String?
        var isPartlySupplied = false
        /// The pharmacies that have had the current issue and lost it, and the cause for the last.
        var losers: Set<String> = []
        var loss: String?
        /// The pharmacies from which an issue was freed, and that have not had it since.
        var freeings: [Freeing] = []
        /// Issues that were freed after a part was supplied, and those that may be supplied twice.
        var shortfalls: Set<Int> = []
        var doubles: Set<Int> = []
        /// Issues with a supply that was reported after the cancellation.
        var unwanted: Set<Int> = []

        var issue: Int { suppliers.count + 1 }
        var isWaiting: Bool { isOrdered && !isCancelled && holder == nil && issue <= issues }
        var queue: String? { isWaiting ? pharmacy.flatMap { losers.contains($0) ? nil : $0 } : nil }

        mutating func release(to pharmacy: String) {
            let issue = issue
            holder = pharmacy
            freeings.removeAll { $0.issue == issue && $0.pharmacy == pharmacy }
        }

        mutating func takeBack(because cause: String) {
            losers.formUnion(holder.map { [$0] } ?? [])
            (holder, loss) = (nil, cause)
        }

        mutating func finishIssue(at pharmacy: String) {
            suppliers.append(pharmacy)
            (holder, isPartlySupplied, losers, loss) = (nil, false, [], nil)
        }
    }

    struct Freeing {
        let pharmacy: String
        let issue: Int
        var isReported = false
    }

    struct Exception: Hashable, CustomStringConvertible {
        let id: String
        let issue: Int
        let kind: String
        let cause: String

        var description: String { "\(id)/\(issue) \(kind) \(cause)" }
    }

    /// Why the patient can get no medicine.
    func suspension(_ record: Int) -> String? {
        records[survivor(record)].isInvalidated ? "invalidated" : isDead(record) ? "deceased" : nil
    }

    func nomination(_ record: Int) -> String? { records[survivor(record)].nomination }

    /// - Parameter organisation: nil for all.
    func exceptions(for organisation: String? = nil) -> Set<Exception> {
        var found: Set<Exception> = []
        for each in prescriptions {
            func add(_ kind: String, _ cause: String, issue: Int? = nil, alsoFor holder: String?) {
                guard [nil, Self.prescriber, holder].contains(organisation) else { return }
                found.insert(
                    .init(id: each.id, issue: issue ?? each.issue, kind: kind, cause: cause))
            }
            if let holder = each.holder {
                for (kind, cause) in troubles(of: each, at: holder) {
                    add(kind, cause, alsoFor: holder)
                }
            } else if each.isWaiting {
                for (kind, cause) in troubles(ofWaiting: each) { add(kind, cause, alsoFor: nil) }
            }
            for issue in each.shortfalls
            where !each.isCancelled && suspension(each.record) != "deceased" {
                add("stranded", "partly-supplied", issue: issue, alsoFor: nil)
            }
            for issue in each.unwanted
            where issue < each.issue && suspension(each.record) != "deceased" {
                add("cancelled-while-held", "supplied-anyway", issue: issue, alsoFor: nil)
            }
            for issue in each.doubles {
                add(
                    "possible-double-supply", "late-notification", issue: issue,
                    alsoFor: issue < each.issue ? each.suppliers[issue - 1] : each.holder)
            }
        }
        return found
    }

    private func troubles(of held: Prescription, at holder: String) -> [(String, String)] {
        var found: [(String, String)] = []
        if held.isCancelled { found.append(("cancelled-while-held", "cancelled")) }
        if let cause = suspension(held.record) { found.append(("suspended-while-held", cause)) }
        if closed.contains(holder) { found.append(("held-by-closed-pharmacy", "pharmacy-closed")) }
        if isOverdue, !held.isPartlySupplied {
            found.append(("uncollected", "not-dispensed"))
        } else if isOverdue, held.issue < held.issues, !held.isCancelled {
            found.append(("uncollected", "blocked"))
        }
        return found
    }

    private func troubles(ofWaiting waiting: Prescription) -> [(String, String)] {
        let overdue: [(String, String)] = isOverdue ? [("uncollected", "not-downloaded")] : []
        if let cause = suspension(waiting.record) { return [("stranded", cause)] }
        if let queue = waiting.queue {
            return closed.contains(queue) ? [("stranded", "pharmacy-closed")] : overdue
        }
        if let cause = waiting.loss { return [("stranded", cause)] }
        return waiting.followsNomination
            ? [("stranded", "nomination-removed")] : [("not-nominated", "no-nomination")] + overdue
    }
}
