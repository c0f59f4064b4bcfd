import RPC
import FHIRDatabase
import JSON
import NIOCore
import Telemetry

extension FHIRResponder {
    private enum Description: String, CaseIterable {
        case openapi = "/openapi.json"
        case ping = "/_ping"
        case metadata = "/metadata"

        private static let suffixes: [(kind: Self, bytes: [UInt8])] = allCases.map {
            ($0, Array($0.rawValue.utf8))
        }

        static func named(by path: UnsafeBufferPointer<UInt8>) -> (Self, parent: String)? {
            for (kind, bytes) in suffixes
            where path.last == bytes.last && path.suffix(bytes.count).elementsEqual(bytes) {
                return (kind, String(decoding: path.dropLast(bytes.count), as: UTF8.self))
            }
            return nil
        }
    }

    /// The response to a GET of a facade's `openapi.json`, `_ping` or `metadata`; nil for any other request. They
    /// read no records, so they need neither credentials nor the facade's base.
    ///
    /// - Parameter namesNoBase: a facade's `/fhir-NAME/metadata` belongs to a base of that name, unless there is none.
    func openAPIResponse(
        to head: RequestHead, from client: any FHIRConnection, namesNoBase: Bool = false
    ) -> ServerResponse? {
        guard head.method == .get, let (kind, parent) = head.withBarePath(Description.named(by:))
        else { return nil }
        let start = NIODeadline.now()
        // The national APIs have `_ping` and `metadata` above `/FHIR/R4`.
        let takesRoot = kind != .metadata || namesNoBase || head.baseName == FHIRBase.builtInName
        guard
            let facade = service.settings.facades.first(where: {
                $0.mount == parent || takesRoot && $0.mount == parent + "/FHIR/R4"
            }), kind != .metadata || facade.capabilities != nil
        else { return nil }
        var response: ServerResponse
        do throws(FHIRFailure) {
            let url = FHIRBase.root(of: try baseURL(head, client)) + facade.mount
            var body = document(kind, of: facade, url: .string(url))
            var headers = MessageHeaders()
            headers[.contentType] = "application/json"
            headers[.correlationID] = head.fields[.correlationID]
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
        Upload(head, from: client).conclude(&response)
        addCommonHeaders(to: &response, head, requestID: head.requestID ?? randomResourceID())
        let name = kind == .metadata ? "api-metadata" : "\(kind)"
        service.settings.metrics.record(
            facadeOperation: name, status: response.status, duration: .now() - start)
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
