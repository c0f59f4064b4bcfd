import FHIRDatabase
import NIOCore
import RPC

extension RequestHead {
    var isProxied: Bool {
        RemoteCallers.isProxied(
            forwarded: fields.values(of: .forwarded), forwardedFor: fields.values(of: .forwardedFor)
        )
    }
}

extension FHIRResponder {
    /// The refusal of a request that the origin policy rejects, whichever base or facade it is for; otherwise nil. The member
    /// that the client has reached decides, since the host names are its own.
    func rejectionByOrigin(of head: RequestHead, from client: any FHIRConnection) -> ServerResponse?
    {
        if service.settings.origins.needsCredentials(isFHIR: true) { return nil }
        let origin: String? = head.fields[.origin]
        let sender = OriginPolicy.Request(
            method: head.methodName, authority: head.request.authority, origin: origin,
            fetchSite: head.fields[.secFetchSite], userAgent: head.fields[.userAgent],
            peer: client.peer, isProxied: head.isProxied)
        let isOriginAllowed = origin.map {
            service.settings.cors.allows($0)
                || service.db.configuredURL?.hasPrefix($0 + "/") == true
        }
        guard
            let objection = service.settings.origins.apiObjection(
                to: sender, isFHIR: true, isOriginAllowed: isOriginAllowed ?? false)
        else { return nil }
        let failure: FHIRFailure =
            objection.isTemporary
            ? FHIRFailure(503, .transient, "Not done: \(objection.message)", retryAfterSeconds: 1)
            : FHIRFailure(403, .forbidden, "Not done: \(objection.message)")
        var response = ResponseEncoder(head).response(failure)
        Upload(head, from: client).conclude(&response)
        addCommonHeaders(to: &response, head, requestID: head.requestID ?? randomResourceID())
        service.settings.metrics.record(nil, status: failure.status, duration: .zero)
        return response
    }
}
