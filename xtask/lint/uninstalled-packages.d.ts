// Packages that only the release checks install. Without them, their exports have the type `any`.

declare module "aws-cdk-lib*";
