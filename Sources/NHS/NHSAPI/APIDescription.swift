import FHIRServer
import NHSRecords
import NHSStore

/// What a facade implements, from which its OpenAPI 3.0 document is made.
struct APIDescription {
    /// Codes by HTTP status.
    typealias Errors = [Int: [ServiceError.Code]]

    struct Parameter {
        var place: String
        var name: String
        var text: String
        var schema: Schema
        var isRequired: Bool

        static func path(_ name: String, _ text: String, _ schema: Schema = .string) -> Self {
            Self(place: "path", name: name, text: text, schema: schema, isRequired: true)
        }

        static func query(
            _ name: String, _ text: String, _ schema: Schema = .string, isRequired: Bool = false
        ) -> Self {
            Self(place: "query", name: name, text: text, schema: schema, isRequired: isRequired)
        }

        static func header(
            _ name: String, _ text: String, _ schema: Schema = .string, isRequired: Bool = false
        ) -> Self {
            Self(place: "header", name: name, text: text, schema: schema, isRequired: isRequired)
        }

        static let requestID = header(
            "X-Request-ID", "Unique to the request. Keep it when you retry", .uuid, isRequired: true
        )
        static let correlationID = header("X-Correlation-ID", "Returned in the response")
        static let confirmation = header(
            PatientDoubt.header,
            "The reason, in up to 200 bytes, why the patient is right although PDS has other details. It is audited"
        )
    }

    struct Response {
        var status: Int
        var text: String
        var schema: Schema
        /// Descriptions by name.
        var headers: [String: String]
        /// nil for the facade's.
        var contentType: String?

        init(
            _ status: Int, _ text: String, _ schema: Schema, headers: [String: String] = [:],
            contentType: String? = nil
        ) {
            self.contentType = contentType
            (self.status, self.text, self.schema, self.headers) = (status, text, schema, headers)
        }
    }

    struct Operation {
        /// Its `operationId`.
        var id: String
        /// The method and the path below the mount, such as `GET /Patient/{id}`.
        var route: String
        var summary: String
        /// Scopes or roles, of which the caller needs one.
        var scopes: [String]
        var parameters: [Parameter] = []
        var body: Schema?
        var bodyTypes = ["application/fhir+json", "application/json"]
        var responses: [Response]
        var errors: Errors = [:]
    }

    var title: String
    /// The page of the manual, such as `docs/reference/pds.md`.
    var manual: String
    /// Of every operation.
    var parameters: [Parameter] = [.requestID, .correlationID]
    /// Of every operation, beside those of authentication, overload and timeouts.
    var errors: Errors = [:]
    /// The code that the facade passes to `ServiceError(_:invalid:)`.
    var invalid: ServiceError.Code
    /// For an API whose errors are not OperationOutcomes, and have no codes.
    var errorBody: Schema?
    /// For an API that has one code for all the errors of an HTTP status.
    var codeOfStatus: (Int) -> String? = { _ in nil }
    var operations: [Operation]
}
