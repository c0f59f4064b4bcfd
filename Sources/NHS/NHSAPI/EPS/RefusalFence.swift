import FHIRDatabase
import FHIRServer
import JSON
import NHSRecords
import Primitives
import RecordModel

/// Keeps an attempt that its client has given up from being accepted after a later attempt was refused. Otherwise a
/// pharmacy would gain or lose a prescription without knowing.
///
/// A refusal is noted, and then decided again. So an attempt that reads a later version of the prescription finds the
/// note, and one that has read an earlier version fails its commit.
struct RefusalFence {
    /// No client is assumed to give up sooner, so a younger attempt need not look for notes. In microseconds.
    private static let timeoutMin: UInt64 = 1_000_000

    private let request: String
    private let id: PrescriptionID
    private let store: ResourceStore

    /// - Parameter request: the name of its receipt.
    init(_ request: String, _ id: PrescriptionID, _ store: ResourceStore) {
        (self.request, self.id, self.store) = (request, id, store)
    }

    private var name: String { "\(request)/\(id.text)" }

    func respond(to message: PrescriptionMessage, _ decide: () async throws -> FacadeResponse)
        async throws -> FacadeResponse
    {
        do {
            let response = try await decide()
            guard Self.isRefusal(response, of: message), try await noteRefusal() else {
                return response
            }
        } catch let error as ServiceError where error.status != 503 {
            guard try await noteRefusal() else { throw error }
        }
        return try await decide()
    }

    /// A cancellation that gets a response has been recorded, whatever its status.
    private static func isRefusal(_ response: FacadeResponse, of message: PrescriptionMessage)
        -> Bool
    {
        if case .cancel = message.content { return false }
        return response.status != 200
            || response.body.items("parameter").contains {
                $0["name"] == "failedPrescriptions"
                    && $0["resource"]?.items("entry").isEmpty == false
            }
    }

    /// - Returns: whether the request must now be decided again.
    func noteRefusal() async throws -> Bool {
        guard let arrival = RequestArrival.current else { return false }
        _ = try await store.notes(named: name, adding: Bytes("\(arrival.latest)".utf8))
        return true
    }

    /// Call it between the read of the prescription and the commit.
    func check() async throws {
        guard let arrival = RequestArrival.current, store.now > arrival.earliest + Self.timeoutMin
        else { return }
        let refused: [UInt64] = try await store.notes(named: name).compactMap {
            UInt64(String(decoding: $0, as: UTF8.self))
        }
        guard refused.contains(where: { $0 > arrival.earliest && $0 != arrival.latest }) else {
            return
        }
        throw FHIRFailure(
            .unavailable(
                reason:
                    "this attempt was delayed, and a repetition of it may have been refused since"))
    }
}
