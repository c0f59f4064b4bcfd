import SwiftProtobuf
import WireProtocol

/// What a client has received of one watch, so that the watch can continue at another replica without a gap or a
/// repeated event.
package struct WatchProgress: Sendable {
    private let id: Int64
    /// For the next replica.
    package private(set) var request: Etcdserverpb_WatchCreateRequest
    package private(set) var isCreated = false
    private var isInFragments = false
    private var header: Etcdserverpb_ResponseHeader

    /// - Parameter header: for responses that no replica has given.
    package init(
        _ request: Etcdserverpb_WatchCreateRequest, id: Int64, header: Etcdserverpb_ResponseHeader
    ) {
        (self.request, self.id, self.header) = (request, id, header)
    }

    /// False while the client has only some events of a revision.
    package var canResume: Bool { !isInFragments }

    /// A watch from now on has no revision until a replica has created it.
    package var canWait: Bool { request.startRevision > 0 }

    /// - Returns: the response for the client, if there is one.
    package mutating func received(_ response: Etcdserverpb_WatchResponse)
        -> Etcdserverpb_WatchResponse?
    {
        var response = response
        if response.hasHeader { header = response.header }
        if isCreated || !(response.created && response.canceled) { response.watchID = id }
        if response.created {
            defer { isCreated = true }
            if !canWait { request.startRevision = header.revision + 1 }
            response.created = !isCreated
            return response.created || response.canceled ? response : nil
        }
        isInFragments = response.fragment
        if !response.fragment, !response.canceled {
            let through = response.events.last?.kv.modRevision ?? header.revision
            request.startRevision = max(request.startRevision, through + 1)
        }
        return response
    }

    /// Confirms a watch that waits for a replica, so that the client can create its next one.
    package mutating func confirm() -> Etcdserverpb_WatchResponse? {
        received(.with { ($0.header, $0.created) = (header, true) })
    }

    package func cancellation(reason: String) -> Etcdserverpb_WatchResponse {
        .with {
            ($0.header, $0.watchID, $0.created) = (header, isCreated ? id : -1, !isCreated)
            ($0.canceled, $0.cancelReason) = (true, reason)
        }
    }
}
