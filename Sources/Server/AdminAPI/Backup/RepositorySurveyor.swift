import BackupRepository
import Cryptography
import ObjectStorage
import Primitives
import Synchronization

/// What the repository held when it was last read.
package struct RepositorySurvey: Sendable {
    /// nil until the first step has ended.
    package var summary: ChainSurvey.Summary?
    /// When the last step that succeeded began.
    package var readAt: UTCTime?
    /// Why the last step failed.
    package var failure: String?
}

/// Runs a `ChainSurvey` in the background while there are requests for it, so that a slow repository delays none of
/// them, and more of them add no load.
final class RepositorySurveyor: Sendable {
    /// Between the end of one step and the start of the next.
    private static let pause: Duration = .seconds(2)

    private struct State {
        var repository = ""
        var chain = ChainSurvey()
        var result = RepositorySurvey()
        var isReading = false
        var endedAt: ContinuousClock.Instant?
    }

    private let state = Mutex(State())

    func survey(of repository: String, signers: [Signer], now: UTCTime) -> RepositorySurvey {
        state.withLock { state in
            if state.repository != repository {
                state = State(repository: repository, isReading: state.isReading)
            }
            if !state.isReading, state.endedAt.map({ .now - $0 >= Self.pause }) ?? true {
                state.isReading = true
                Task { [chain = state.chain] in await self.step(chain, repository, signers, now) }
            }
            return state.result
        }
    }

    private func step(
        _ earlier: ChainSurvey, _ repository: String, _ signers: [Signer], _ now: UTCTime
    ) async {
        var chain = earlier
        var failure: String?
        do {
            let store = try RepositoryLocation(parsing: repository).openExisting()
            try await chain.step(in: store, signers: signers, now: now)
        } catch {
            failure = "\(error)"
        }
        state.withLock { [chain, failure] state in
            state.isReading = false
            guard state.repository == repository else { return }
            (state.endedAt, state.result.failure) = (.now, failure)
            guard failure == nil else { return }
            (state.chain, state.result.summary, state.result.readAt) = (chain, chain.summary, now)
        }
    }
}
