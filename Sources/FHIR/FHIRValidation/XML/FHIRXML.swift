import JSON
import XMLReading

/// Converts resources between the XML and JSON formats of FHIR R4 (xml.html, json.html).
package enum FHIRXML {
    package static let bytesMax = 32 << 20
    package static let elementsMax = 1_000_000
    /// Levels of XML elements, narratives included. The JSON form of a resource must also stay
    /// within `JSONParser.depthMax`, so that it can be read again after it is stored.
    package static let depthMax = 200

    static let namespace = "http://hl7.org/fhir"
    static let limits = XMLLimits(bytesMax: bytesMax, depthMax: depthMax, elementsMax: elementsMax)

    /// Reads a UTF-8 document and checks the rules of the XML format. The rules that both formats
    /// share, such as mandatory elements and the form of dates, are left to the validator.
    package static func read(_ bytes: [UInt8]) throws(FHIRXMLError) -> JSONValue {
        var reader = ResourceReader(document: bytes)
        var failure: FHIRXMLError?
        do {
            try XMLReader.read(bytes, limits: limits) { event, position in
                do throws(FHIRXMLError) {
                    try reader.receive(event)
                } catch {
                    failure = error.at(position)
                }
                return failure == nil
            }
        } catch {
            throw FHIRXMLError(error)
        }
        if let failure { throw failure }
        guard let resource = reader.resource else {
            preconditionFailure("a well-formed document ended before its root element")
        }
        return resource
    }

    /// Writes a UTF-8 document. The resource need not be valid: a primitive of the wrong JSON type
    /// or a wrong cardinality is written as it is, and a null or an empty array, which holds no
    /// data, is left out. Anything else without an XML form is an error.
    package static func write(_ resource: JSONValue, pretty: Bool) throws(FHIRXMLError) -> [UInt8] {
        var writer = ResourceWriter(isPretty: pretty)
        try writer.writeDocument(resource)
        return writer.output.bytes
    }
}
