import RecordModel
import Transactions

extension GroupTransport {
    /// `MomentChoice`. Reads at a moment that has doubts need a `MomentConfirmation`, as in `atOneMoment`.
    package func moment(
        of groups: [UInt32], notBefore floor: UInt64 = 0, endsMillisecond: Bool = false
    )
        async throws(GroupUnavailable) -> Moment
    {
        try await run(MomentChoice(groups, notBefore: floor, endsMillisecond: endsMillisecond))
            .get()
    }

    /// Picks a moment of the groups, runs `read` with its time, and starts again if the moment is not confirmed.
    ///
    /// - Throws: `GroupUnavailable`, or the error of `read`.
    package func atOneMoment<Value>(
        of groups: [UInt32], notBefore floor: UInt64 = 0, endsMillisecond: Bool = false,
        _ read: (UInt64) async throws -> Value
    ) async throws -> Value {
        var attemptsLeft = 4
        while true {
            let moment = try await moment(
                of: groups, notBefore: floor, endsMillisecond: endsMillisecond)
            let value = try await read(moment.time)
            guard let silent = moment.doubts.values.joined().map(\.decider).min(),
                await !run(MomentConfirmation(moment))
            else { return value }
            attemptsLeft -= 1
            guard attemptsLeft > 0 else { throw GroupUnavailable(group: silent) }
        }
    }
}
