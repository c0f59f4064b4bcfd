import FHIRDatabase
import HTTPTypes
import Hummingbird
import JSON
import Telemetry

extension FHIRResponder {
    private enum Description: String, CaseIterable {
        case openapi = "/openapi.json"
        case ping = "/_ping"
        case metadata = "/metadata"
    }

    /// The response to a GET of a facade's `openapi.json`, `_ping` or `metadata`; nil for any other request. They
    /// read no records, so they need neither credentials nor the facade's base.
    ///
    /// - Parameter namesNoBase: `/fhir-dispensing/metadata` belongs to a base of that name, unless there is none.
    func openAPIResponse(
        to request: Request, from client: any FHIRConnection, namesNoBase: Bool = false
    ) -> Response? {
        guard request.method == .get || request.method == .head,
            let path = request.head.path?.utf8.prefix(while: { $0 != UInt8(ascii: "?") }),
            let kind = Description.allCases.first(where: {
                path.reversed().starts(with: $0.rawValue.utf8.reversed())
            })
        else { return nil }
        // The national APIs have `_ping` and `metadata` above `/FHIR/R4`.
        let parent = String(decoding: path.dropLast(kind.rawValue.utf8.count), as: UTF8.self)
        let (head, start) = (RequestHead(request.head), ContinuousClock.now)
        let takesRoot = kind != .metadata || namesNoBase || head.baseName == FHIRBase.builtInName
        guard
            let facade = service.settings.facades.first(where: {
                $0.mount == parent || takesRoot && $0.mount == parent + "/FHIR/R4"
            }), kind != .metadata || facade.capabilities != nil
        else { return nil }
        var response: Response
        do throws(FHIRFailure) {
            let url = FHIRBase.root(of: try baseURL(request.head, client)) + facade.mount
            var body = document(kind, of: facade, url: .string(url))
            var headers: HTTPFields = [.contentType: "application/json"]
            headers[Self.correlationID] = head.fields[Self.correlationID]
            if kind == .metadata {
                let isFHIR = facade.mount == parent
                headers[.contentType] =
                    isFHIR ? facade.contentType : "application/json; charset=utf-8"
                if !isFHIR { body = ["capabilityStatement": body] }
            }
            response = try BodyEncoder(head).response(200, headers, body.serialized())
                .reserved(in: memory, client: client, mayDrop: true)
        } catch {
            response = ResponseEncoder(head).response(error)
        }
        Upload(request, from: client).conclude(&response, to: head)
        addCommonHeaders(to: &response, head, requestID: head.requestID ?? randomResourceID())
        let name = kind == .metadata ? "api-metadata" : "\(kind)"
        service.settings.metrics.record(
            facadeOperation: name, status: response.status.code, duration: .now - start)
        RequestTrace.current?.note { $0.operation = name }
        return response
    }

    private func document(_ kind: Description, of facade: any FHIRFacade, url: JSONValue)
        -> JSONValue
    {
        let version = JSONValue.string(service.settings.softwareVersion)
        switch kind {
        case .ping:
            let commit = JSONValue.string(service.settings.softwareCommit)
            return [
                "version": version, "revision": commit, "releaseId": version, "commitId": commit,
            ]
        case .metadata:
            var statement = facade.capabilities?.object ?? JSONObject()
            statement["software"] = ["name": "spine-record-store", "version": version]
            statement["implementation"] = [
                "description": "An independent implementation, which NHS England does not endorse",
                "url": url,
            ]
            return .object(statement)
        case .openapi:
            var document = facade.openAPI.object ?? JSONObject()
            var info = document["info"]?.object ?? JSONObject()
            info["version"] = version
            document["info"] = .object(info)
            document.set("servers", to: [["url": url]], after: "info")
            return .object(document)
        }
    }
}
