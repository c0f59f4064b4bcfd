import RPC
import AccessModel
import FHIRDatabase
import FHIRSearch
import JSON

/// An API on the FHIR port that has its own routes, errors and access rules, over the resources of one base.
///
/// The server authenticates, throttles and audits its requests. The facade decides what the caller may do, because the
/// `ResourceStore` that it gets is not confined by SMART scopes. That store redacts and audits the resources that it discloses.
package protocol FHIRFacade: Sendable {
    /// The path of its base, such as `/personal-demographics/FHIR/R4`.
    var mount: String { get }
    /// The FHIR base that holds its resources.
    var base: String { get }
    var service: RecordOwner { get }
    /// Of all its responses.
    var contentType: String { get }
    /// Its OpenAPI document, to which the server adds `servers` and `info.version`.
    var openAPI: JSONValue { get }
    /// Its CapabilityStatement, to which the server adds `software` and `implementation`; nil if it has none.
    var capabilities: JSONValue? { get }

    /// Routes a request. It must have no effect, because the caller may not have been admitted.
    func operation(for request: FacadeRequest) throws -> FacadeOperation

    /// - Parameter error: one that the facade threw, or a `FHIRFailure` of the server or the store.
    func response(for error: any Error) -> FacadeResponse
}

extension FHIRFacade {
    package var capabilities: JSONValue? { nil }
}

/// The head of a request to a facade.
package final class FacadeRequest: Sendable {
    package let method: String
    /// The decoded segments below the mount.
    package let path: [String]
    package let query: [(name: String, value: String)]
    /// The facade's URL, without a slash at the end.
    package let base: String
    package let grant: SMARTGrant
    /// nil while authentication is off.
    package let actor: String?
    let fields: MessageHeaders

    init(
        method: String, path: [String], query: [(name: String, value: String)], base: String,
        grant: SMARTGrant, actor: String?, fields: MessageHeaders
    ) {
        (self.method, self.path, self.query, self.base) = (method, path, query, base)
        (self.grant, self.actor, self.fields) = (grant, actor, fields)
    }

    /// Repeated fields are joined by commas.
    package func header(_ name: String) -> String? {
        MessageHeaders.Name(name).flatMap { fields[$0] }
    }

    /// The body's media type in lower case; nil if it is missing or its charset is not UTF-8.
    package var mediaType: String? {
        fields[.contentType].map { HeaderElement($0) }.flatMap { $0.allowsUTF8 ? $0.name : nil }
    }
}

package struct FacadeOperation: Sendable {
    /// Takes the body, which is empty unless the method is POST, PUT or PATCH.
    package typealias Handler = @Sendable (ResourceStore, FacadeBody) async throws -> FacadeResponse

    /// The interaction in metrics and audit events. It must come from a fixed set.
    package var name: String
    package var isWrite: Bool
    /// The `Type/id` that the request names, for the audit event of a denial or failure.
    package var resource: String?
    /// The NHS number that the request names outside FHIR's search parameters, for its audit event.
    package var patient: String?
    /// Its body may be as large as one at `/fhir`.
    package var takesLargeBody = false
    /// Checks the caller's rights and the headers, before the body is received.
    package var prepare: @Sendable () throws -> Handler

    package init(
        _ name: String, isWrite: Bool = false, resource: String? = nil,
        prepare: @escaping @Sendable () throws -> Handler
    ) {
        self.name = name
        self.isWrite = isWrite
        self.resource = resource
        self.prepare = prepare
    }
}

package struct FacadeResponse: Sendable {
    private enum Content {
        case tree(JSONValue)
        case text([UInt8])
    }

    /// 401 and 403 are audited as denials.
    package var status: Int
    package var headers: [String: String]
    private var content: Content

    package init(_ status: Int, _ body: JSONValue, headers: [String: String] = [:]) {
        (self.status, content, self.headers) = (status, .tree(body), headers)
    }

    /// - Parameter text: compact JSON, which is sent as it is.
    package init(_ status: Int, text: [UInt8], headers: [String: String] = [:]) {
        (self.status, content, self.headers) = (status, .text(text), headers)
    }

    /// A body that was given as text is parsed for each read.
    package var body: JSONValue {
        get {
            switch content {
            case .tree(let tree): tree
            case .text(let text): (try? JSONParser.parse(text)) ?? .null
            }
        }
        set { content = .tree(newValue) }
    }

    /// The body as it is sent.
    var text: [UInt8] {
        switch content {
        case .tree(let tree): tree.serialized()
        case .text(let text): text
        }
    }

    /// nil if it is longer than `bytesMax`.
    func text(upTo bytesMax: Int) -> [UInt8]? {
        switch content {
        case .tree(let tree): tree.serialized(upTo: bytesMax)
        case .text(let text): text.count <= bytesMax ? text : nil
        }
    }
}
