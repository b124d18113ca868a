//! Tests of the look-up of condition keys in EC2.

use super::*;

#[test]
fn several_product_codes_are_unknown() {
    let arn = "arn:aws:ec2:us-east-1:123456789012:instance/i-1";
    let permission = Permission::new("ec2:StopInstances", arn);
    let property = Property::new(&permission, "ec2:productcode").unwrap();
    let read = |count: usize| {
        let codes = "<item><productCode>a</productCode></item>".repeat(count);
        let body = format!(
            "<DescribeInstancesResponse><reservationSet><item><instancesSet><item>\
             <productCodes>{codes}</productCodes></item></instancesSet></item>\
             </reservationSet></DescribeInstancesResponse>"
        );
        property.read("123456789012", StatusCode::OK, body.as_bytes())
    };
    assert_eq!(read(1), Some([("ec2:productcode".to_owned(), vec!["a".to_owned()])].into()));
    assert_eq!(read(2), None);
}
