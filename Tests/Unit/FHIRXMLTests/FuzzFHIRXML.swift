import FHIRValidation
import JSON
import XMLReading

/// The fuzz entry point. XML that is accepted gives JSON that can be stored and that survives a
/// round trip. JSON is either rejected by the writer or gives well-formed XML.
func fuzzFHIRXML(_ bytes: [UInt8]) -> Bool {
    if let resource = try? FHIRXML.read(bytes) {
        guard (try? JSONParser.parse(resource.serialized())) == resource,
            let written = try? FHIRXML.write(resource, pretty: bytes.count % 2 == 0)
        else { return false }
        return (try? FHIRXML.read(written))?.canonical == resource.canonical
    }
    guard let value = try? JSONParser.parse(bytes),
        let written = try? FHIRXML.write(value, pretty: false)
    else { return true }
    return (try? XMLTree.parse(written, limits: XMLLimits(depthMax: 1_000))) != nil
}
