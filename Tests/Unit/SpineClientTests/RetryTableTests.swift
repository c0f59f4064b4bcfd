import Foundation
import Primitives
import RPC
import Testing

@testable import SpineClient

/// The manual's rules for the authors of other clients are those that `SpineSession` follows.
@Suite struct RetryTableTests {
    private static let codes: [String: RPCStatusCode] = [
        "CANCELLED": .cancelled, "UNKNOWN": .unknown, "INVALID_ARGUMENT": .invalidArgument,
        "DEADLINE_EXCEEDED": .deadlineExceeded, "NOT_FOUND": .notFound,
        "PERMISSION_DENIED": .permissionDenied, "RESOURCE_EXHAUSTED": .resourceExhausted,
        "FAILED_PRECONDITION": .failedPrecondition, "ABORTED": .aborted,
        "OUT_OF_RANGE": .outOfRange,
        "UNIMPLEMENTED": .unimplemented, "INTERNAL": .internalError, "UNAVAILABLE": .unavailable,
        "DATA_LOSS": .dataLoss, "UNAUTHENTICATED": .unauthenticated,
    ]

    private static func names(in cell: String) -> [String] {
        cell.components(separatedBy: "`").enumerated().filter { $0.offset % 2 == 1 }.map(\.element)
    }

    @Test func aSessionFollowsEachRowOfTheTable() throws {
        let page = URL(fileURLWithPath: #filePath + "/../../../../docs/client/other-languages.md")
        let rows: [[String]] = try String(contentsOf: page.standardized, encoding: .utf8)
            .components(separatedBy: "\n").map { $0.components(separatedBy: " | ") }
            .filter { $0.count == 4 && $0[0].hasPrefix("| `") }
        #expect(Set(rows.flatMap { Self.names(in: $0[0]) }) == Set(Self.codes.keys))
        for row in rows {
            let causes: [ErrorCause?] =
                row[1] == "Any"
                ? [nil, .timedOut, ErrorCause(rawValue: "of-a-later-release")]
                : Self.names(in: row[1]).map { ErrorCause(rawValue: $0) }
            for code in Self.names(in: row[0]).compactMap({ Self.codes[$0] }) {
                for cause in causes {
                    let error = RPCClientError(status: RPCStatus(code, cause: cause), wasSent: true)
                    var attempts = WriteAttempts(writes: 1)
                    let step = attempts.received(
                        SpineClient.Attempt(
                            place: 0, endpoint: try Endpoint("127.0.0.1:1"), result: .failure(error)
                        ))
                    let isRepeated: Bool = if case .tryAgain = step { true } else { false }
                    #expect(attempts.mayBeApplied == (row[2] != "No"), "\(error.status)")
                    #expect(isRepeated == row[3].hasPrefix("Send it again"), "\(error.status)")
                }
            }
        }
    }
}
