/// The loop that sends one call to the members that may serve it, one after another.
package enum Failover {
    /// What follows a failed attempt.
    package enum Step: Sendable {
        case nextMember
        /// The other members would fail in the same way. The caller may wait, find the members again and retry.
        case waitAndRetry
        /// The failure is the result of the call.
        case giveUp
    }

    package enum Outcome<Value, Failure: Error> {
        case served(Value)
        case failed(Failure)
        /// No member served the call, and it is safe to retry. Holds the failure of each attempt, in order.
        case unserved([Failure])
    }

    /// Tries each member at most once, in order, and never two at the same time.
    ///
    /// - Parameter decide: called once after each failed attempt. It must return `giveUp` if repeating the call could
    ///   apply it twice.
    package static func run<Member, Value, Failure: Error>(
        over members: some Sequence<Member>,
        attempt: (Member) async throws(Failure) -> Value,
        decide: (Failure) -> Step
    ) async -> Outcome<Value, Failure> {
        var failures: [Failure] = []
        for member in members {
            do throws(Failure) {
                return .served(try await attempt(member))
            } catch {
                failures.append(error)
                switch decide(error) {
                case .nextMember: continue
                case .waitAndRetry: return .unserved(failures)
                case .giveUp: return .failed(error)
                }
            }
        }
        return .unserved(failures)
    }
}
