import FHIRValidation
import JSON

/// The fuzz entry point. For any input the issues are bounded, skipping the warnings leaves the
/// errors unchanged, and the OperationOutcome is valid. What `CompactJSON` accepts parses, and is written back unchanged.
func fuzzValidator(_ bytes: [UInt8]) -> Bool {
    let isCompact = CompactJSON(bytes) != nil
    guard let resource = try? JSONParser.parse(bytes) else { return !isCompact }
    guard !isCompact || resource.serialized() == bytes else { return false }
    let validator = ResourceValidator()
    let result = validator.validate(resource)
    return result.issues.count <= 2 * ResourceValidator.issuesMax + 1
        && validator.validate(resource, warnings: false).errors == result.errors
        && validator.validate(result.operationOutcome).isValid
}
