import FHIRDatabase
import HTTPTypes
import Hummingbird
import JSON
import Telemetry

extension FHIRResponder {
    /// The response to `GET MOUNT/openapi.json`; nil for any other request. A description reads no records, so it
    /// needs neither credentials nor the facade's base.
    func openAPIResponse(to request: Request, from client: any FHIRConnection) -> Response? {
        let name = "/openapi.json"
        guard request.method == .get || request.method == .head,
            let path = request.head.path?.utf8.prefix(while: { $0 != UInt8(ascii: "?") }),
            path.reversed().starts(with: name.utf8.reversed()),
            let facade = service.settings.facades.first(where: {
                path.elementsEqual(($0.mount + name).utf8)
            })
        else { return nil }
        let (head, start) = (RequestHead(request.head), ContinuousClock.now)
        var document = facade.openAPI.object ?? JSONObject()
        var response: Response
        do throws(FHIRFailure) {
            let url = FHIRBase.root(of: try baseURL(request.head, client)) + facade.mount
            var info = document["info"]?.object ?? JSONObject()
            info["version"] = .string(service.settings.softwareVersion)
            document["info"] = .object(info)
            document.set("servers", to: [["url": .string(url)]], after: "info")
            let bytes = JSONValue.object(document).serialized()
            response = try ResponseEncoder(head)
                .response(200, [.contentType: "application/json"], bytes)
                .reserved(in: memory, client: client, mayDrop: true)
        } catch {
            response = ResponseEncoder(head).response(error)
        }
        Upload(request, from: client).conclude(&response, to: head)
        addCommonHeaders(to: &response, head, requestID: head.requestID ?? randomResourceID())
        service.settings.metrics.record(
            facadeOperation: "openapi", status: response.status.code, duration: .now - start)
        RequestTrace.current?.note { $0.operation = "openapi" }
        return response
    }
}
