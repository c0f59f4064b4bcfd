import Primitives
import NIOCore
import RPC
import SwiftProtobuf
import WireProtocol

/// What is known of a write with a token after its attempts so far, and what to do next.
struct WriteAttempts {
    enum Step {
        case answered(SpineWriteOutcome)
        case failed(SpineError)
        /// Certainly not done: the session had ended before the first attempt.
        case sessionEnded
        /// The same request, at another endpoint.
        case tryAgain
    }

    /// An attempt was sent, and nobody said that it was not done.
    private(set) var mayBeApplied = false
    private(set) var count = 0
    var lastError: SpineError?
    /// Of the request. One that only has checks changes nothing.
    private let writes: Int

    init(writes: Int) { self.writes = writes }

    mutating func received(_ answer: SpineClient.Attempt) -> Step {
        count += 1
        switch answer.result {
        case .success(let bytes):
            guard
                let response = try? Spine_V1_WriteResponse(
                    serializedBytes: Array(bytes.readableBytesView)),
                // One bit makes nothing of a conflict: what remains looks as if all had been written.
                response.hasConflict || (writes == 0 ? response.checked : !response.results.isEmpty)
            else {
                return .failed(
                    SpineError(
                        code: .outcomeUnknown,
                        message: "outcome unknown: the response is not a valid WriteResponse",
                        endpoint: answer.endpoint.description))
            }
            return .answered(SpineWriteOutcome(response, writes: writes))
        case .failure(let error): return failed(error, answer.endpoint)
        }
    }

    private mutating func failed(_ error: RPCClientError, _ endpoint: Endpoint) -> Step {
        let status = error.status
        let failure = SpineError(error, endpoint: endpoint, .harmful)
        guard error.wasSent else {
            lastError = failure
            return .tryAgain
        }
        switch status.code {
        case .aborted where status.cause == .outcomeUnknown:
            return mayBeApplied ? .failed(unknown(failure)) : .sessionEnded
        case .invalidArgument, .failedPrecondition, .permissionDenied, .unauthenticated, .notFound,
            .alreadyExists,
            .outOfRange:
            // Limits may differ between nodes: another may have applied what this one refuses.
            return .failed(mayBeApplied ? unknown(failure) : refusal(status, endpoint))
        case .resourceExhausted where status.cause?.isCertainlyNotDone != true:
            // A limit that another attempt will not find higher, such as that on a message.
            return .failed(mayBeApplied ? unknown(failure) : refusal(status, endpoint))
        case .dataLoss where status.cause == .corrupt:
            return .failed(mayBeApplied ? unknown(failure) : refusal(status, endpoint))
        case .unimplemented, .resourceExhausted: break
        case .ok, .cancelled, .unknown, .deadlineExceeded, .aborted, .internalError, .unavailable,
            .dataLoss:
            if writes > 0, status.cause?.isCertainlyNotDone != true { mayBeApplied = true }
        }
        lastError = failure
        return .tryAgain
    }

    private func refusal(_ status: RPCStatus, _ endpoint: Endpoint) -> SpineError {
        var error = SpineError(
            code: .refused, message: status.message.isEmpty ? "\(status.code)" : status.message,
            grpcStatus: status.code.rawValue, endpoint: endpoint.description)
        (error.detail, error.cause) = (status.detail, status.cause)
        return error
    }

    private func unknown(_ failure: SpineError) -> SpineError {
        var failure = failure
        failure.code = .outcomeUnknown
        return failure
    }

    /// None until all endpoints were asked; then longer each time, up to half a second.
    func pause(endpoints: Int) -> Duration {
        SpineClient.backoff.pause(afterFailures: count / max(1, endpoints))
    }

    func givenUp(_ why: String) -> SpineError {
        let detail = lastError.map { ": \($0.message)" } ?? ""
        var error = SpineError(
            code: mayBeApplied ? .outcomeUnknown : .unavailable,
            message: (mayBeApplied ? "outcome unknown: " : "") + why + detail,
            grpcStatus: lastError?.grpcStatus, endpoint: lastError?.endpoint)
        error.cause = mayBeApplied ? nil : lastError?.cause
        return error
    }
}
