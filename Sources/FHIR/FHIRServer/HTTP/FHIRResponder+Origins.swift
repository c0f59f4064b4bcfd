import FHIRDatabase
import HTTPTypes
import Hummingbird
import RPC

extension FHIRResponder {
    /// 403 for a request that the origin policy rejects, whichever base or facade it is for; otherwise nil. The member
    /// that the client has reached decides, since the host names are its own.
    func rejectionByOrigin(of request: Request, from client: any FHIRConnection) -> Response? {
        let (settings, head) = (service.settings, RequestHead(request.head))
        let sender = OriginPolicy.Request(
            method: head.methodName, authority: request.head.authority
        ) { name in HTTPField.Name(name).flatMap { head.fields[$0] } }
        let isOriginAllowed = head.fields[.origin].map {
            settings.cors.allows($0) || settings.baseURL?.hasPrefix($0 + "/") == true
        }
        guard
            let objection = settings.origins.apiObjection(
                to: sender, isOriginAllowed: isOriginAllowed ?? false)
        else { return nil }
        let failure = FHIRFailure(
            403, .forbidden,
            "Not done: \(objection). A web application's origin belongs in --fhir-cors-origins")
        var response = ResponseEncoder(head).response(failure)
        Upload(request, from: client).conclude(&response, to: head)
        addCommonHeaders(to: &response, head, requestID: head.requestID ?? randomResourceID())
        settings.metrics.record(nil, status: failure.status, duration: .zero)
        return response
    }
}
