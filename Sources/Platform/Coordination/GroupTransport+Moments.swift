import RecordModel
import Transactions

extension GroupTransport {
    /// Picks a moment of the groups, runs `read` with its time, and starts again if the moment is not confirmed.
    ///
    /// - Parameters:
    ///   - footprint: of all reads at this moment, which then respect real time (`OrderedMoment`). With
    ///     nil, the leaders' clocks order the writes that happen meanwhile.
    ///   - floor: as for `MomentChoice`, like `endsMillisecond`.
    /// - Throws: `GroupUnavailable`, or the error of `read`.
    package func atOneMoment<Value>(
        of groups: [UInt32], reading footprint: Footprint?, notBefore floor: UInt64 = 0,
        endsMillisecond: Bool = false, _ read: (UInt64) async throws -> Value
    ) async throws -> Value {
        var attemptsLeft = 4
        while true {
            let moment = try await moment(of: groups, footprint, floor, endsMillisecond).get()
            let value = try await read(moment.time)
            guard let silent = moment.doubts.values.joined().map(\.decider).min(),
                await !run(MomentConfirmation(moment))
            else { return value }
            attemptsLeft -= 1
            guard attemptsLeft > 0 else { throw GroupUnavailable(group: silent) }
        }
    }

    private func moment(
        of groups: [UInt32], _ footprint: Footprint?, _ floor: UInt64, _ endsMillisecond: Bool
    ) async -> Result<Moment, GroupUnavailable> {
        guard let footprint else {
            return await run(
                MomentChoice(groups, notBefore: floor, endsMillisecond: endsMillisecond))
        }
        return await run(
            OrderedMoment(
                groups, reading: footprint, nonce: .random(in: 0 ... .max), notBefore: floor,
                endsMillisecond: endsMillisecond))
    }
}
